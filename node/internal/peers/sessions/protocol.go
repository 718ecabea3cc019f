package sessions

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/peers/membership"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

const (
	searchPath = "/internal/transcripts/search"
	movePath   = "/internal/transcripts/move"

	// quickRestart is how long a supervisor takes to start a node again. A page's socket looks open meanwhile.
	quickRestart = 3 * time.Second
)

// searchMessage is the request and the response at searchPath.
type searchMessage struct {
	Keys []transcript.Key
	// WholeRegion asks a node to respond for all members.
	WholeRegion bool
	// Emptied is the sender's ID if it stops without transcripts.
	Emptied string
	Answer  answer
}

// answer is what a member or a region has of the transcripts that were asked for.
type answer struct {
	Copies []transcriptmove.Copy
	// Adopting are those that a takeover is about to open there.
	Adopting []transcriptmove.Copy `cbor:",omitempty"`
	// Disk is a member's Config.DiskID.
	Disk uint64 `cbor:",omitempty"`
	// Records means that it takes new sessions, and Leaving that it gives its transcripts away.
	Records, Leaving bool
	// Receivers are the nodes that take transcripts.
	Receivers []string
	// Incomplete means that a member of the region is absent.
	Incomplete bool
	// Dead means that all of those members are known to be dead.
	Dead bool
	// Current is always true. Without it, v0.13.0 refuses to send appends to the node.
	Current bool
	Intents []intent
	// Entries are those of a member's directory, or the fates in a region's. Listed are the places whose whole list a
	// member has.
	Entries []entry
	Listed  []string

	silentSince time.Time // zero if it has responded, or is known to have nothing
	departed    bool      // it is no longer listed
}

// answers holds the answer of each place.
type answers map[string]answer

// where returns the places whose answer matches.
func (all answers) where(matches func(answer) bool) (places []string) {
	for place, a := range all {
		if matches(a) {
			places = append(places, place)
		}
	}
	return places
}

// mayHideTranscripts reports whether a session must still wait for a place.
func (a answer) mayHideTranscripts() bool {
	return a.Incomplete || time.Since(a.silentSince) < transcriptmove.AbsenceLimit
}

// hasJustFailed reports whether a member may be back at once, with the messages that a page has missed.
func (a answer) hasJustFailed() bool { return time.Since(a.silentSince) < quickRestart }

// moveMessage is the request and the response at movePath.
type moveMessage struct {
	// To is the receiver. Another region may be behind a load balancer, so any member relays the message.
	To     string
	Parts  []transcriptmove.Part
	Stored []bool
	// Merge asks the receiver to merge its transcripts of these sessions into better ones, and Progress reports whether
	// it has copied or dropped any. v0.13.0 ignores it.
	Merge    []transcript.Key `cbor:",omitempty"`
	Progress bool             `cbor:",omitempty"`
}

// Routes returns the routes between nodes.
func (s *Service) Routes() []mux.Route {
	routes := []mux.Route{
		peerRoute(searchPath, s.serveSearch), peerRoute(changePath, s.serveChange),
		peerRoute(directoryPath, s.serveDirectory),
	}
	if !s.shared() {
		routes = append(routes, peerRoute(movePath, s.serveMove))
	}
	return routes
}

func peerRoute[M any](path string, serve func(*http.Request, M) (M, error)) mux.Route {
	return mux.Route{Pattern: "POST " + path, Access: mux.Peer, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		exchange.Serve(w, r, func(m M) (M, error) { return serve(r, m) })
	})}
}

func (s *Service) askMember(ctx context.Context, id string, keys []transcript.Key) (answer, error) {
	if id == s.NodeID {
		return s.answerForNode(ctx, keys)
	}
	m, err := exchange.Send(ctx, s.Members, id, searchPath, searchMessage{Keys: keys})
	s.directory.observeDisk(id, m.Answer.Disk)
	return m.Answer, err
}

func (s *Service) askRegion(ctx context.Context, region string, keys []transcript.Key) (answer, error) {
	m, err := exchange.Send(ctx, s.Regions, region, searchPath, searchMessage{Keys: keys, WholeRegion: true})
	return m.Answer, err
}

func (s *Service) serveSearch(r *http.Request, m searchMessage) (response searchMessage, err error) {
	switch {
	case len(m.Keys) > maxKeys:
		err = fmt.Errorf("a search must have at most %d keys, got %d", maxKeys, len(m.Keys))
	case m.Emptied != "" && membership.FromPeer(r):
		s.members.markEmptied(m.Emptied)
		s.directory.replace(m.Emptied, nil, time.Now())
	case m.WholeRegion && s.shared():
		response.Answer = s.answerForRegion(m.Keys)
		var inValkey []transcriptmove.Copy
		inValkey, err = s.find(r.Context(), m.Keys)
		response.Answer.Copies = append(response.Answer.Copies, inValkey...)
	case m.WholeRegion:
		response.Answer, err = s.answerForRegion(m.Keys), s.Members.Settled()
	default:
		response.Answer, err = s.answerForNode(r.Context(), m.Keys)
	}
	return response, err
}

func (s *Service) answerForNode(ctx context.Context, keys []transcript.Key) (a answer, err error) {
	a.Current = true
	a.Intents = s.intents.among(keys)
	a.Entries, a.Listed = s.directory.find(keys)
	switch {
	case s.hasOnlyValkey() && !s.Migrating():
		return a, nil
	case s.shared():
		a.Copies, err = s.find(ctx, keys)
		return a, err
	}
	if err := s.addCopies(ctx, &a, keys); err != nil {
		return a, err
	}
	records, _ := s.Disk()
	a.Disk = s.DiskID
	a.Leaving = s.leaving()
	a.Records = records && !a.Leaving
	if s.receives() {
		a.Receivers = []string{s.NodeID}
	}
	a.Copies, err = s.find(ctx, keys)
	return a, err
}

func (s *Service) find(ctx context.Context, keys []transcript.Key) ([]transcriptmove.Copy, error) {
	found, err := s.Finder.Find(ctx, keys)
	for i := range found {
		_, merging := s.merging.Load(found[i].Key)
		found[i].Moving = found[i].Moving || merging
		found[i].Current = true
	}
	return found, err
}

func (s *Service) answerForRegion(keys []transcript.Key) (total answer) {
	members := s.searchMembers(keys...)
	for _, a := range members {
		total.Copies = append(total.Copies, a.Copies...)
		total.Adopting = append(total.Adopting, a.Adopting...)
		total.Receivers = append(total.Receivers, a.Receivers...)
		total.Incomplete = total.Incomplete || a.mayHideTranscripts()
		total.Intents = append(total.Intents, a.Intents...)
	}
	total.Current = true
	for _, key := range keys {
		if f, _ := fateOf(key, members, nil, false); f != isNew {
			total.Entries = append(total.Entries, entry{Key: key, Fate: f})
		}
	}
	total.Dead = total.Incomplete && s.absentAreDead(members, nil)
	return total
}

// absentAreDead reports whether every member that may hide a transcript refuses connections, here and in the other
// regions. One that is only silent may still have its backend connections.
func (s *Service) absentAreDead(members, regions answers) bool {
	ctx, cancel := context.WithTimeout(context.Background(), silentWait)
	defer cancel()
	for _, id := range members.where(answer.mayHideTranscripts) {
		if members[id].hasJustFailed() || !s.Members.Refuses(ctx, id) {
			return false
		}
	}
	return len(regions.where(func(a answer) bool { return a.mayHideTranscripts() && !a.Dead })) == 0
}

// searchMembers also returns the former members, as silent. Members that share their store hide no transcripts.
func (s *Service) searchMembers(keys ...transcript.Key) answers {
	var all answers
	var departures map[string]time.Time
	isUnasked := func(id string) bool {
		_, asked := all[id]
		return !asked
	}
	// A member that returns during a search is neither asked nor among the departures.
	for again := true; again; again = slices.ContainsFunc(s.Members.PeerIDs(), isUnasked) {
		all = maps.Clone(s.members.search(keys...))
		departures = s.Members.Departures()
	}
	for id, leftAt := range departures {
		if since, silent := s.members.silentSince(id); silent && since.Before(leftAt) {
			leftAt = since
		}
		if isUnasked(id) {
			all[id] = answer{silentSince: leftAt, departed: true}
		}
	}
	maps.DeleteFunc(all, func(id string, a answer) bool { return !a.silentSince.IsZero() && !s.hasOwnStore(id) })
	return all
}

func (s *Service) receives() bool {
	_, room := s.Disk()
	return s.Moves && room && !s.leaving() && s.Members.Settled() == nil && s.unsettled() == nil
}

func (s *Service) serveMove(r *http.Request, m moveMessage) (response moveMessage, err error) {
	if !membership.FromPeer(r) {
		return response, errors.New("only other nodes may use this route")
	}
	if m.To != s.NodeID {
		return exchange.Send(r.Context(), s.Members, m.To, movePath, m)
	}
	if len(m.Merge) > 0 && s.receives() {
		_, response.Progress = s.merge(r.Context(), m.Merge)
		return response, nil
	}
	err = s.whileReceiving(r.Context(), func() (err error) {
		response.Stored, err = s.Store.Accept(r.Context(), m.Parts, s.receives())
		return err
	})
	var arrived []transcript.Key
	for i, stored := range response.Stored {
		if stored && m.Parts[i].Last() {
			arrived = append(arrived, m.Parts[i].Key)
		}
	}
	if len(arrived) > 0 {
		go s.announce(arrived...)
	}
	return response, err
}
