package fleetjobs

import (
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"io"
	"iter"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// WaitPath is where a node waits for a peer's jobs. The peer sends a waitPage at once. Unless that has news,
	// it sends a second one when a job changes.
	WaitPath = "/internal/jobs/wait"
	// memberWaitTimeout is how long a round waits for a member's first page.
	memberWaitTimeout = 2 * time.Second
	// pollParallelism is the number of jobs that one round looks up at a time.
	pollParallelism = 16
)

// PeerWait is the body of a request to WaitPath.
type PeerWait struct {
	WaitRequest
	User  string       `json:"user,omitzero"`
	Scope fanout.Scope `json:"scope"`
	// MaxBytes is the peer's share of the page.
	MaxBytes int `json:"limit_bytes"`
}

// poster sends a request to WaitPath at a member or a region, and returns the result of read for the response.
type poster func(ctx context.Context, peer, path string, body []byte, read func(status int, body io.Reader) error) error

// WaitForPeer serves a peer's request at WaitPath. It yields one or two pages as JSON.
func (s *Service) WaitForPeer(ctx context.Context, q PeerWait) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		round := s.newWaitRound(ctx, q.JobIDs, q.User, q.MaxBytes)
		defer round.close()
		round.search(q.Scope)
		first := round.take()
		if !yield(first.forPeer()) || first.hasNews() || len(first.Lacks) >= len(q.JobIDs) {
			return
		}
		round.await(time.Now().Add(rereadAfter))
		yield(round.take().forPeer())
	}
}

func (p waitPage) forPeer() []byte {
	text, _ := json.Marshal(p, jsontext.AllowInvalidUTF8(true)) // the node has encoded or decoded each job
	return text
}

// searchPeers looks for the jobs that this node lacks. Each step gets those that the one before has not found: the
// members that accepted them, the other members, the other regions, and a lookup of each job.
func (round *waitRound) searchPeers(ids []job.ID, scope fanout.Scope) {
	s := round.s
	if s.cfg.Cluster != nil && scope != fanout.Node {
		members := s.cfg.Cluster.PeerIDs()
		for _, accepted := range []bool{true, false} {
			ids = round.askEach(s.cfg.Cluster.PostAndRead, members, fanout.Node, ids, func(member string) []job.ID {
				tag := job.TagOf(member)
				isForOthers := func(id job.ID) bool { return (id.NodeTag() == tag) != accepted }
				return slices.DeleteFunc(slices.Clone(ids), isForOthers)
			})
		}
	}
	if scope != fanout.Fleet {
		round.mu.Lock()
		defer round.mu.Unlock()
		round.page.Lacks = idStrings(ids)
		return
	}
	if s.cfg.Regions != nil {
		regions := s.otherRegions()
		all := func(string) []job.ID { return ids }
		ids = round.askEach(regions.PostAndRead, regions.PeerIDs(), fanout.Region, ids, all)
	}
	round.poll(ids)
}

func idStrings(ids []job.ID) []string {
	texts := make([]string, len(ids))
	for i, id := range ids {
		texts[i] = id.String()
	}
	return texts
}

// askEach starts a wait at each peer for its share of ids. It returns those that no peer has claimed.
func (round *waitRound) askEach(
	post poster, peers []string, scope fanout.Scope, ids []job.ID, share func(peer string) []job.ID,
) []job.ID {
	claims := make(chan []string, len(peers))
	asked := 0
	for _, peer := range peers {
		if its := share(peer); len(its) > 0 {
			asked++
			q := PeerWait{JobIDs: idStrings(its), User: round.user, Scope: scope}
			q.MaxBytes = max(round.maxBytes*len(its)/len(round.ids), 1)
			round.running.Go(func() { round.waitAt(post, peer, q, claims) })
		}
	}
	open := make(map[string]bool, len(ids))
	for _, id := range ids {
		open[id.String()] = true
	}
	for ; asked > 0 && len(open) > 0; asked-- {
		for _, id := range <-claims {
			delete(open, id)
		}
	}
	return slices.DeleteFunc(slices.Clone(ids), func(id job.ID) bool { return !open[id.String()] })
}

// waitAt waits at one peer. It sends the IDs that the peer has to claims, exactly once.
func (round *waitRound) waitAt(post poster, peer string, q PeerWait, claims chan<- []string) {
	ctx, cancel := context.WithCancel(round.ctx)
	defer cancel()
	patience := memberWaitTimeout
	if q.Scope == fanout.Region {
		patience = peerListTimeout // it asks its members in turn
	}
	silent := time.AfterFunc(patience, cancel)
	defer silent.Stop()
	var claimed []string
	claim := sync.OnceFunc(func() { claims <- claimed })
	defer claim()
	body, _ := json.Marshal(q) // strings always encode
	// The jobs of a peer that fails stay unclaimed, and their lookup reports the failure.
	_ = post(ctx, peer, WaitPath, body, func(status int, response io.Reader) error {
		pages := jsontext.NewDecoder(io.LimitReader(response, fanout.MaxResponseBytes), jsontext.AllowInvalidUTF8(true))
		var first, second waitPage
		if status != http.StatusOK || json.UnmarshalDecode(pages, &first) != nil {
			return nil
		}
		silent.Stop()
		round.merge(first)
		lacks := make(map[string]bool, len(first.Lacks))
		for _, id := range first.Lacks {
			lacks[id] = true
		}
		claimed = slices.DeleteFunc(q.JobIDs, func(id string) bool { return lacks[id] })
		if first.hasNews() || len(claimed) == 0 {
			silent.Reset(searchGrace)
			_, err := io.Copy(io.Discard, response) // so that the connection is used again
			return err
		}
		claim()
		defer chans.Notify(round.woken)
		if err := json.UnmarshalDecode(pages, &second); err != nil {
			return err
		}
		round.merge(second)
		_, err := io.Copy(io.Discard, response)
		return err
	})
}

func (round *waitRound) merge(page waitPage) {
	for id, outcome := range page.Outcomes {
		round.add(id, outcome)
	}
	for id, why := range page.Unavailable {
		round.unavailable(id, why)
	}
}

// poll looks up each job as GET /jobs/{id} does. Only that tells an unknown job from one that is moving, that has only
// its copy, or whose node is away. After one failure, the other jobs of the same node are not looked up.
func (round *waitRound) poll(ids []job.ID) {
	ctx, cancel := context.WithTimeout(round.ctx, peerListTimeout)
	defer cancel()
	var failures sync.Map // of job.NodeTag to the reason
	var lookups errgroup.Group
	lookups.SetLimit(pollParallelism)
	for _, i := range rand.Perm(len(ids)) { // so that every job gets its turn
		lookups.Go(func() error {
			id := ids[i]
			why, failed := failures.Load(id.NodeTag())
			if !failed {
				why = round.lookUp(ctx, id)
				if why == "" {
					return nil
				}
				failures.Store(id.NodeTag(), why)
			}
			if text, _ := why.(string); round.ctx.Err() == nil {
				round.unavailable(id.String(), text)
			}
			return nil
		})
	}
	_ = lookups.Wait() // none fails
}

// lookUp looks up one job, and returns the reason if that fails.
func (round *waitRound) lookUp(ctx context.Context, id job.ID) (failure string) {
	if round.full() {
		return ""
	}
	head, found, err := round.s.fetch(ctx, id)
	switch {
	case is(err, fault.NotFound):
		round.add(id.String(), waitOutcome{})
	case err != nil && ctx.Err() != nil:
		return "a node that may hold the job has not responded in time"
	case err != nil:
		return round.explain(err)
	case !round.allows(head.UserID):
		round.add(id.String(), waitOutcome{})
	case !head.Status.Ended():
		round.remember(id, head.UserID, pollInterval)
	case found.Reply == nil:
		round.add(id.String(), round.outcomeOf(found, true))
	case head.Result.BodyTruncated || head.Result.DecodedTruncated:
		round.add(id.String(), waitOutcome{TooLarge: true})
	default:
		round.add(id.String(), waitOutcome{Job: found.Reply.Body})
	}
	return ""
}
