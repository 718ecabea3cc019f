package failover

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/handoff"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/recovery"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/membership"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/replication"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/agenda"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/redirect"
)

// A batch that is in doubt must reach the same node again, but another region may be behind a load balancer. A batch therefore
// names its node in the path, and any node of the region relays it.
const relayPath = "/internal/regions/nodes/"

// errUnsent marks a batch that the other region has not read.
var errUnsent = errors.New("the region cannot be reached")

func (s *Service) newGiver() (*handoff.Giver, error) {
	return handoff.NewGiver(handoff.GiverConfig{
		Store: membership.Offers{Offerer: s.Store, ToRegions: true}, Unfinished: s.Store.Unfinished, Lines: s.Taker.Lines, Holds: s.Holds,
		Peers: otherNodes{}, Transport: regionTransport{s.Router}, Unsent: func(err error) bool { return errors.Is(err, errUnsent) },
		Payload: s.Store.Payload, Logger: s.Logger,
	})
}

// otherNodes is the handoff.Peers of all other regions. The destinations are chosen for each move.
type otherNodes struct{}

func (otherNodes) Owner(context.Context, *job.Job, []string) (handoff.Peer, bool) {
	return handoff.Peer{}, false
}

func (otherNodes) Anybody() bool { return true }

func (otherNodes) Member(id string) (handoff.Peer, bool) {
	region, node, ok := strings.Cut(id, membership.RegionSeparator)
	return handoff.Peer{ID: id, Address: "http://" + region + relayPath + url.PathEscape(node)}, ok
}

// regionTransport sends a request to a node of the region that is its URL's host.
type regionTransport struct{ router *redirect.Router }

func (t regionTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	nodes, body := t.router.Responding()[r.URL.Host], cluster.ReplayableBody(r)
	if len(nodes) == 0 {
		return nil, errUnsent
	}
	out, err := http.NewRequestWithContext(r.Context(), r.Method, nodes[0].URL+r.URL.RequestURI(), bytes.NewReader(body))
	if err != nil {
		return nil, errors.Join(errUnsent, err)
	}
	out.Header = r.Header.Clone()
	resp, sent, err := t.router.Send(out, nodes[0], sha256.Sum256(body))
	if !sent {
		return nil, errors.Join(errUnsent, err)
	}
	return resp, err
}

// serveHandoff receives a batch from another region, or relays it to its node.
func (s *Service) serveHandoff(w http.ResponseWriter, r *http.Request) {
	switch node := r.PathValue("node"); {
	case node == s.NodeID:
		r.URL.Path = "/" + r.PathValue("path")
		s.receiver(r.Context()).ServeHTTP(w, r)
	case s.Cluster == nil:
		httpjson.Error(w, http.StatusServiceUnavailable, node+" is not a member")
	default:
		s.Cluster.RelayHandoff(w, r, node)
	}
}

// receiver returns the node's Taker as it treats other regions. The copy shares the semaphore of the original.
func (s *Service) receiver(ctx context.Context) *handoff.Taker {
	taker := *s.Taker
	var forbidden error // the sender may have asked another node for the allowed domains
	taker.Room = func(bytes int64) error { return cmp.Or(forbidden, s.CheckDrained(), s.Taker.Room(bytes)) }
	taker.Moved = func(work []store.Handed) {
		s.Unreachable.Received(work)
		for i, h := range work { // both regions may have accepted an idempotency key
			work[i] = recovery.ForAdoption(ctx, s.Store, h, 0, recovery.Policy{})
			if lacks := s.Allowed.lacks(needsOfWork(h)); lacks != "" {
				forbidden = errors.New("the node refuses jobs of another region, because it lacks " + lacks)
				s.logFailure(ctx, forbidden)
			}
		}
	}
	if taker.Copies != nil && s.Copies != nil {
		taker.Copies = copyingImporter{taker.Copies, s.Copies}
	}
	return &taker
}

// copyingImporter gives finished jobs a copy in this region's group.
type copyingImporter struct {
	handoff.Importer
	copies *replication.Valkey
}

func (c copyingImporter) Import(ctx context.Context, jobs []store.Handed) (int, error) {
	added, err := c.Importer.Import(ctx, jobs)
	if added > 0 {
		ids := make([]job.ID, len(jobs))
		for i, h := range jobs {
			ids[i] = h.Job.ID
		}
		c.copies.Changed(ctx, ids)
	}
	return added, err
}

// destination is a region with the members that take jobs.
type destination struct {
	region  string
	members []cluster.Member
}

// destinationIn leaves out the members that have reported that they are not ready.
func (s *Service) destinationIn(region string) destination {
	d, unready := destination{region: region}, make(map[string]bool)
	for _, st := range s.recent() {
		if st.From.Region == region {
			unready[st.From.ID] = len(st.Members) == 0
			if len(d.members) == 0 {
				d.members = slices.Clone(st.Members)
			}
		}
	}
	d.members = slices.DeleteFunc(d.members, func(m cluster.Member) bool { return unready[m.ID] })
	return d
}

// peerFor returns the likely owner of a job in another region. Any member would do, because members search each other's jobs.
func (s *Service) peerFor(d destination, j *job.Job, tried []string) (handoff.Peer, bool) {
	for _, m := range cluster.Rank(d.members, s.RoutingKey(j)) {
		if id := d.region + membership.RegionSeparator + m.ID; !slices.Contains(tried, id) {
			return otherNodes{}.Member(id)
		}
	}
	return handoff.Peer{}, false
}

// move hands off the work for which choose returns a peer. A held job leaves only after its original, because no
// other region would find that one here.
func (s *Service) move(ctx context.Context, choose func(store.Handed) (handoff.Peer, bool)) handoff.Report {
	checked := func(h store.Handed) (handoff.Peer, bool) {
		peer, ok := choose(h)
		return peer, ok && (!h.Snapshot().MayBeRepeat() || !s.MayRepeat(ctx, h.Snapshot()))
	}
	report, err := s.giver.Move(ctx, mover{s.Scheduler, s.Store, checked})
	if s.logFailure(ctx, err); report.Doubt > 0 {
		chans.Notify(s.doubts)
	}
	if report.Handed > 0 {
		s.Logger.Info("handed jobs to another region", "jobs", report.Handed)
	}
	return report
}

// mover is the argument of handoff.Giver.Move.
type mover struct {
	*agenda.Agenda
	store.Jobs
	choose func(store.Handed) (handoff.Peer, bool)
}

func (m mover) Destination(_ context.Context, h store.Handed) (handoff.Peer, bool) {
	return m.choose(h)
}

// Returns is false, because the work leaves its owners.
func (mover) Returns() bool { return false }
