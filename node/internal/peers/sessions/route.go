package sessions

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/sitesession"
	"github.com/aquifer-fleet/aquifer/websocket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

const (
	// headerFound marks a bridged handshake with what the sender has searched: the receiver is the session's node, or in its region.
	headerFound = "X-Aquifer-Session-Found"
	foundNode   = "node"
	foundRegion = "region"

	// moveWait is how long a handshake waits for a transcript that is moving or about to, and movePoll how often it searches.
	moveWait = 3 * time.Second
	movePoll = 100 * time.Millisecond
)

var (
	errMoving = errors.New("the session's transcript is moving to another node")
	// errJustFailed makes a site's handshake wait until a member is back, or can be taken for dead.
	errJustFailed = fmt.Errorf("a member %w", transcriptmove.ErrAbsent)
)

// handshake is what decides a socket's route.
type handshake struct {
	session string
	epoch   uint64 // of the transcript that the client resumes, or 0
	// inRegion means that another region has sent it, so it must not leave this one.
	inRegion bool
	// atSite means that it has arrived at a route's port.
	atSite bool
	// named means that a site's page has named the session, which a reload opens without a cursor in any region.
	named bool
}

// route is a member or a region.
type route struct {
	member, region string
	// leaving means that the transcript is about to move from there.
	leaving bool
}

// Owner implements websocket.Cluster.Owner.
func (s *Service) Owner(r *http.Request, session string) (*websocket.Peer, error) {
	var found string
	if _, fromNode := cluster.HopOf(r); fromNode {
		found = r.Header.Get(headerFound)
	}
	if found == foundNode {
		return nil, nil //nolint:nilnil // this node; its store refuses a transcript that has left meanwhile
	}
	if err := s.Members.Settled(); err != nil {
		return nil, err
	}
	params := r.URL.Query()
	atSite := sitesession.FromContext(r.Context()) != nil
	to, err := s.awaitRoute(r.Context(), handshake{session, resumedEpoch(params), found == foundRegion, atSite, atSite && sitesession.IsNamed(params)})
	switch {
	case err != nil || to.member == s.NodeID:
		return nil, err
	case to.region != "":
		return bridgeTo(s.Regions, to.region, foundRegion)
	}
	return bridgeTo(s.Members, to.member, foundNode)
}

// resumedEpoch reads parameters that package websocket has validated.
func resumedEpoch(params url.Values) uint64 {
	after, _ := protocol.ParseCursor(params.Get(protocol.ParamAfter))
	epoch, _ := strconv.ParseUint(params.Get(protocol.ParamEpoch), 10, 64)
	return max(after.Epoch, epoch)
}

func bridgeTo(peers Peers, id, found string) (*websocket.Peer, error) {
	peer := peers.SocketPeer(id)
	if peer == nil {
		return nil, unavailable(id)
	}
	return &websocket.Peer{Address: peer.Address, Sign: func(r *http.Request) {
		r.Header.Set(headerFound, found)
		peer.Sign(r)
	}}, nil
}

func unavailable(place string) error {
	return fmt.Errorf("%s %w", place, transcriptmove.ErrAbsent)
}

func (s *Service) awaitRoute(ctx context.Context, h handshake) (route, error) {
	deadline := time.Now().Add(moveWait)
	for {
		to, err := s.findRoute(h)
		moves := errors.Is(err, errMoving) || to.leaving
		waits := moves && !time.Now().After(deadline) || errors.Is(err, errJustFailed)
		if !waits || !ctxtime.Sleep(ctx, movePoll) {
			return to, err
		}
	}
}

// findRoute searches the members, and then the other regions if the transcript can be there.
func (s *Service) findRoute(h handshake) (route, error) {
	key, found := transcript.KeyOf(h.session), make(copies)
	members, regions := s.searchMembers(key), answers{}
	found.add(members, key, func(id string) route { return route{member: id} })
	c := found.choose(h.epoch)
	resumesHere := c.opens() && (h.epoch == 0 || c.Epoch == h.epoch)
	if !resumesHere && !h.inRegion && (h.epoch != 0 || h.named || s.Regions.Moved()) {
		regions = s.regions.search(key)
		found.add(regions, key, func(region string) route { return route{region: region} })
		c = found.choose(h.epoch)
	}
	switch {
	case c.opens():
		c.leaving = s.Moves && members[c.member].Leaving && !c.InUse
		return c.route, nil
	case c.Moving:
		return route{}, errMoving
	}
	h.epoch = cmp.Or(h.epoch, c.Epoch) // a session whose transcript has left a node is not new
	to, err := s.routeUnfound(h, members, regions)
	if other := found.best(); err == nil && other.opens() {
		return other.route, nil // for the gap
	}
	return to, err
}

// routeUnfound decides about a session whose transcript no place has reported. A known session waits for every place that may have
// it. Any other is probably new, so it waits only for its home.
func (s *Service) routeUnfound(h handshake, members, regions answers) (route, error) {
	home := s.homeAmong(members.where(s.mayBeHome), h.session)
	absent := slices.Concat(members.where(answer.mayHideTranscripts), regions.where(answer.mayHideTranscripts))
	switch drainedTo := s.Regions.DrainedTo(); {
	case h.epoch != 0 && h.atSite && len(members.where(answer.hasJustFailed)) > 0:
		return route{}, errJustFailed
	case h.epoch != 0 && len(absent) > 0 && h.atSite && s.absentAreDead(members, regions):
		return route{}, fmt.Errorf("%s %w", slices.Min(absent), transcriptmove.ErrDead)
	case h.epoch != 0 && len(absent) > 0:
		return route{}, unavailable(slices.Min(absent))
	case home != "" && !members[home].Records:
		return route{}, unavailable(home)
	case drainedTo != "" && !h.inRegion:
		return route{region: drainedTo}, nil
	}
	return route{member: cmp.Or(home, s.NodeID)}, nil
}

func (s *Service) mayBeHome(a answer) bool {
	if a.departed {
		return time.Since(a.silentSince) < s.RestartTime
	}
	return a.Records || a.mayHideTranscripts()
}
