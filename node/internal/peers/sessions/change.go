package sessions

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/websocket"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

const (
	changePath = "/internal/transcripts/change"
	// changeTimeout allows for a search among another region's members.
	changeTimeout = 5 * time.Second
	// routeLife is how long the changes of a session skip the search. A node refuses a transcript that has left it for
	// much longer.
	routeLife = 2 * time.Second
)

// changeMessage is the request and the response at changePath.
type changeMessage struct {
	Change websocket.Change `cbor:"1,keyasint,omitzero"`
	// WholeRegion asks a node to find the member that has the transcript.
	WholeRegion bool              `cbor:"2,keyasint,omitempty"`
	Applied     websocket.Applied `cbor:"3,keyasint,omitzero"`
	Failure     string            `cbor:"4,keyasint,omitempty"`
	Moving      bool              `cbor:"5,keyasint,omitempty"`
	// Disk is the one that the sender has searched, or 0.
	Disk uint64 `cbor:"6,keyasint,omitempty"`
}

// recentRoutes holds the results of searches, and forgets them all every routeLife.
type recentRoutes struct {
	mu     sync.Mutex // guards the fields below
	routes map[string]route
	until  time.Time
}

func (r *recentRoutes) get(session string) (route, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	to := r.routes[session]
	return to, to != route{} && time.Now().Before(r.until)
}

// set takes the zero route for a session that needs a search.
func (r *recentRoutes) set(session string, to route) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now := time.Now(); !now.Before(r.until) {
		r.routes = make(map[string]route)
		r.until = now.Add(routeLife)
	}
	r.routes[session] = route{member: to.member, region: to.region, disk: to.disk}
}

// Apply implements websocket.Cluster.Apply.
func (s *Service) Apply(ctx context.Context, c websocket.Change) (websocket.Applied, error) {
	return s.apply(ctx, c, false)
}

func (s *Service) apply(ctx context.Context, c websocket.Change, inRegion bool) (done websocket.Applied, err error) {
	if to, known := s.recent.get(c.Session); known && (to.region == "" || !inRegion) {
		if done, err = s.applyAt(ctx, to, c); err == nil {
			return done, nil
		}
		s.recent.set(c.Session, route{})
		if to.member == s.NodeID && !errors.Is(err, transcriptmove.ErrMoving) {
			return done, err
		}
	}
	h := handshake{session: c.Session, inRegion: inRegion, listed: true, starts: c.Writes(), isChange: true}
	err = s.withRoute(ctx, h, func(to route) (err error) {
		if to.unfound && !h.starts {
			return nil
		}
		if done, err = s.applyAt(ctx, to, c); err == nil && done.Epoch != 0 {
			s.recent.set(c.Session, to)
		}
		return err
	})
	return done, err
}

// applyAt makes a change at the end of a route, and starts the session there if it is unfound.
func (s *Service) applyAt(ctx context.Context, to route, c websocket.Change) (websocket.Applied, error) {
	c.Starts = c.Starts || to.unfound
	c.Lost = c.Lost || to.lost
	if to.member == s.NodeID {
		return s.applyHere(ctx, c)
	}
	var peers Peers = s.Members
	place := to.member
	if to.region != "" {
		peers = s.Regions
		place = to.region
	}
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	request := changeMessage{Change: c, WholeRegion: to.region != "", Disk: to.disk}
	m, err := exchange.Send(ctx, peers, place, changePath, request)
	switch {
	case err != nil:
		err = unavailable(place)
	case m.Moving:
		err = transcriptmove.ErrMoving
	case m.Failure != "":
		err = errors.New(m.Failure)
	}
	return m.Applied, err
}

func (s *Service) serveChange(r *http.Request, m changeMessage) (response changeMessage, err error) {
	switch {
	case m.WholeRegion:
		response.Applied, err = s.apply(r.Context(), m.Change, true)
	case m.Disk != 0 && m.Disk != s.DiskID: // the change would start a second transcript
		err = transcriptmove.ErrMoving
	default:
		response.Applied, err = s.applyHere(r.Context(), m.Change)
	}
	if err != nil {
		response.Failure = err.Error()
		response.Moving = errors.Is(err, transcriptmove.ErrMoving)
	}
	return response, nil
}

// applyHere announces a new session before its first message is acknowledged.
func (s *Service) applyHere(ctx context.Context, c websocket.Change) (done websocket.Applied, err error) {
	if c.Split {
		s.reportedSplits.Store(transcript.KeyOf(c.Session), nil)
	}
	if !c.Starts {
		return s.ApplyHere(ctx, c)
	}
	var announcing sync.WaitGroup
	defer announcing.Wait()
	err = s.whileReceiving(ctx, func() (err error) {
		if s.stopping.Load() && s.Moves && len(s.Members.PeerIDs()) > 0 { // its last pass may be over
			return transcriptmove.ErrMoving
		}
		announcing.Go(func() { s.announce(transcript.KeyOf(c.Session)) })
		done, err = s.ApplyHere(ctx, c)
		return err
	})
	return done, err
}
