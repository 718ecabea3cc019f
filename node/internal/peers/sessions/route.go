package sessions

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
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

// errJustFailed makes a site's handshake wait until a member is back, or can be taken for dead.
var errJustFailed = fmt.Errorf("a member %w", transcriptmove.ErrAbsent)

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
	// listed means that the directory has the session, if it exists, and starts that it is to be started otherwise.
	listed, starts bool
	// isChange means that no socket has asked.
	isChange bool
}

// route is a member or a region.
type route struct {
	member, region string
	// disk is the member's Config.DiskID in the search, or 0.
	disk uint64
	// leaving means that the transcript is about to move from there.
	leaving bool
	// unfound means that the session has no transcript, and lost that it had one on a node that has been given up.
	unfound, lost bool
	// rival is the lowest rank of the other nodes that may be starting the session, or 0.
	rival uint64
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
	h := handshakeOf(r, session)
	h.inRegion = found == foundRegion
	if !h.listed && s.hasOnlyValkey() {
		return nil, nil //nolint:nilnil // this node
	}
	var to route
	err := s.withRoute(r.Context(), h, func(found route) error {
		if to = found; to.unfound && h.starts { // if this fails, the handshake starts the transcript or reports why not
			_, _ = s.applyAt(r.Context(), to, websocket.Change{Session: session})
		}
		return nil
	})
	switch {
	case err != nil || to.member == s.NodeID:
		return nil, err
	case to.region != "":
		return bridgeTo(s.Regions, to.region, foundRegion)
	}
	return bridgeTo(s.Members, to.member, foundNode)
}

func handshakeOf(r *http.Request, session string) handshake {
	params, site := r.URL.Query(), sitesession.FromContext(r.Context())
	h := handshake{session: session, epoch: resumedEpoch(params), atSite: site != nil}
	h.named = h.atSite && sitesession.IsNamed(params)
	h.listed = h.named && site.HasLogin || !strings.HasPrefix(session, " ")
	h.starts = h.listed && h.epoch == 0
	return h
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

// findRoute searches the members, and then the other regions if the transcript can be there.
func (s *Service) findRoute(h handshake) (route, error) {
	key, found := transcript.KeyOf(h.session), make(copies)
	members, regions := s.searchMembers(key), answers{}
	found.addWithAdopted(members, key, func(id string) route { return route{member: id, disk: members[id].Disk} })
	c := found.choose(h.epoch)
	resumesHere := c.opens() && (h.epoch == 0 || c.Epoch == h.epoch)
	if !resumesHere && !h.inRegion && (h.epoch != 0 || h.named || h.listed || s.Regions.Moved()) {
		regions = s.regions.search(key)
		found.addWithAdopted(regions, key, func(region string) route { return route{region: region} })
		c = found.choose(h.epoch)
	}
	switch {
	case c.opens():
		c.leaving = s.Moves && members[c.member].Leaving && !c.InUse && !h.isChange
		return c.route, nil
	case c.Moving:
		return route{}, transcriptmove.ErrMoving
	}
	h.epoch = cmp.Or(h.epoch, c.Epoch) // a session whose transcript has left a node is not new
	to, err := s.routeUnfound(h, members, regions)
	if other := found.best(); err == nil && other.opens() {
		return other.route, nil // for the gap
	}
	to.unfound = true
	to.rival = s.intents.rival(key, members, regions)
	return to, err
}

// routeUnfound decides about a session whose transcript no place has reported. A session with an epoch waits for every
// place that may have it, and any other for the place that the directory names. If the directory cannot tell, a change
// waits too, but a socket's session is probably new and waits only for its home.
func (s *Service) routeUnfound(h handshake, members, regions answers) (route, error) {
	fate, hider := unsure, ""
	if h.listed {
		fate, hider = fateOf(transcript.KeyOf(h.session), members, regions, !h.inRegion)
	}
	home := s.homeAmong(members.where(func(a answer) bool {
		return a.Records || (fate == unsure && s.mayBeHome(a))
	}), h.session)
	absent := slices.Concat(members.where(answer.mayHideTranscripts), regions.where(answer.mayHideTranscripts))
	switch drainedTo := s.Regions.DrainedTo(); {
	case h.epoch != 0 && h.atSite && len(members.where(answer.hasJustFailed)) > 0:
		return route{}, errJustFailed
	case h.epoch != 0 && len(absent) > 0 && h.atSite && s.absentAreDead(members, regions):
		return route{}, fmt.Errorf("%s %w", slices.Min(absent), transcriptmove.ErrDead)
	case h.epoch != 0 && len(absent) > 0:
		return route{}, unavailable(slices.Min(absent))
	case fate == hidden, fate == unsure && h.isChange:
		return route{}, unavailable(hider)
	case fate == unsure && slices.Contains(s.diskMembers(), hider): // any member may be its home
		return route{}, unavailable(hider)
	case s.shared():
		home = s.NodeID
	case home != "" && !members[home].Records:
		return route{}, unavailable(home)
	case drainedTo != "" && !h.inRegion:
		return route{region: drainedTo, lost: fate == lost}, nil
	}
	return route{member: cmp.Or(home, s.NodeID), disk: members[home].Disk, lost: fate == lost}, nil
}

func (s *Service) mayBeHome(a answer) bool {
	if a.departed {
		return time.Since(a.silentSince) < s.RestartTime
	}
	return a.mayHideTranscripts()
}
