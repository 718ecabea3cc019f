package api

import (
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// waitPath is where a node waits for a peer's jobs. The peer sends a waitPage at once. Unless that has news, it sends
	// a second one when a job changes.
	waitPath = "/internal/jobs/wait"
	// pollParallelism is the number of jobs that one round looks up at a time.
	pollParallelism = 16
)

// peerWait is the body of a request to waitPath.
type peerWait struct {
	waitRequest
	User  string       `json:"user,omitzero"`
	Scope fanout.Scope `json:"scope"`
	// MaxBytes is the peer's share of the page.
	MaxBytes int `json:"limit_bytes"`
}

// poster sends a request to waitPath at a member or a region, and returns the result of read for the response.
type poster func(ctx context.Context, peer, path string, body []byte, read func(status int, body io.Reader) error) error

// waitForPeer serves waitPath.
func (h *handler) waitForPeer(w http.ResponseWriter, r *http.Request) int {
	var q peerWait
	if err := h.readWait(w, r, &q, &q.waitRequest); err != nil {
		return h.fail(w, r, err)
	}
	round := h.newWaitRound(r, q.JobIDs, q.User, q.MaxBytes)
	defer round.close()
	round.search(q.Scope)
	first := round.take()
	if sendLine(w, r, first.forPeer()); !first.hasNews() && len(first.Lacks) < len(q.JobIDs) {
		round.await(time.Now().Add(rereadAfter))
		sendLine(w, r, round.take().forPeer())
	}
	return http.StatusOK
}

func (p waitPage) forPeer() []byte {
	text, _ := json.Marshal(p, jsontext.AllowInvalidUTF8(true)) // the node has encoded or decoded each job
	return text
}

// searchPeers looks for the jobs that this node lacks. Each step gets those that the one before has not found: the
// members that accepted them, the other members, the other regions, and a lookup of each job.
func (round *waitRound) searchPeers(ids []job.ID, scope fanout.Scope) {
	h := round.h
	if h.Cluster != nil && scope != fanout.Node {
		members := h.Cluster.PeerIDs()
		for _, accepted := range []bool{true, false} {
			ids = round.askEach(h.Cluster.PostAndRead, members, fanout.Node, ids, func(member string) []job.ID {
				tag := job.TagOf(member)
				return slices.DeleteFunc(slices.Clone(ids), func(id job.ID) bool { return (id.NodeTag() == tag) != accepted })
			})
		}
	}
	if scope != fanout.Fleet {
		round.mu.Lock()
		defer round.mu.Unlock()
		round.page.Lacks = idStrings(ids)
		return
	}
	if h.Regions != nil {
		regions := exchange.Regions{Router: h.Regions}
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
			q := peerWait{JobIDs: idStrings(its), User: round.user, Scope: scope}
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
func (round *waitRound) waitAt(post poster, peer string, q peerWait, claims chan<- []string) {
	ctx, cancel := context.WithCancel(round.r.Context())
	defer cancel()
	patience := reportTimeout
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
	_ = post(ctx, peer, waitPath, body, func(status int, response io.Reader) error {
		pages := jsontext.NewDecoder(io.LimitReader(response, maxPeerPageBytes), jsontext.AllowInvalidUTF8(true))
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
	ctx, cancel := context.WithTimeout(round.r.Context(), peerListTimeout)
	defer cancel()
	r := round.r.WithContext(ctx)
	var failures sync.Map // of job.NodeTag to the reason
	var lookups errgroup.Group
	lookups.SetLimit(pollParallelism)
	for _, i := range rand.Perm(len(ids)) { // so that every job gets its turn
		lookups.Go(func() error {
			id := ids[i]
			why, failed := failures.Load(id.NodeTag())
			if !failed {
				if why = round.lookUp(r, id); why == "" {
					return nil
				}
				failures.Store(id.NodeTag(), why)
			}
			if text, _ := why.(string); round.r.Context().Err() == nil {
				round.unavailable(id.String(), text)
			}
			return nil
		})
	}
	_ = lookups.Wait() // none fails
}

// lookUp looks up one job, and returns the reason if that fails.
func (round *waitRound) lookUp(r *http.Request, id job.ID) (failure string) {
	if round.full() {
		return ""
	}
	found := round.h.findJob(r, id)
	switch {
	case found.status == http.StatusNotFound, found.status == http.StatusOK && !round.allows(found.UserID):
		round.add(id.String(), waitOutcome{})
	case r.Context().Err() != nil && found.status != http.StatusOK:
		return "a node that may hold the job has not responded in time"
	case found.status != http.StatusOK:
		return found.Error
	case !found.Status.Ended():
		round.remember(id, found.UserID, pollInterval)
	case found.Result.BodyTruncated || found.Result.DecodedTruncated:
		round.add(id.String(), waitOutcome{TooLarge: true})
	default:
		round.add(id.String(), waitOutcome{Job: found.response.Bytes()})
	}
	return ""
}
