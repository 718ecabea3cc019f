package keylookup

import (
	"bytes"
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/internal/network/liveness"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/ordering"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/routeowner"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// testNode is a Service with a store and a network of its own. It implements Store and Peers.
type testNode struct {
	t       *testing.T
	id      string
	network map[string]*testNode     // all nodes, by ID
	view    atomic.Pointer[[]string] // the IDs of its peers
	service atomic.Pointer[Service]  // nil while the node is stopped
	stop    func()

	delay      atomic.Int64 // of each request to the node, as a time.Duration; a request that times out is lost
	unreadable atomic.Bool  // the store fails
	blocked    atomic.Bool  // connections to the node time out, and it counts as silent
	noSockets  atomic.Bool  // the node's own requests fail for lack of a file descriptor
	lookups    atomic.Int64 // requests for one key or a group that the node has received
	cancelled  atomic.Int64 // requests to the node that their sender has given up, which closes a connection

	firstOrdered atomic.Pointer[ordering.Position]

	mu   sync.Mutex // guards jobs
	jobs []*job.Job // oldest first
}

// pair runs a test on two nodes that have exchanged their summaries.
func pair(t *testing.T, test func(t *testing.T, a, b *testNode)) {
	t.Helper()
	group(t, 2, func(t *testing.T, nodes []*testNode) { test(t, nodes[0], nodes[1]) })
}

// group runs a test on nodes named a, b, c and so on, which have exchanged their summaries.
func group(t *testing.T, size int, test func(t *testing.T, nodes []*testNode)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		nodes, network := make([]*testNode, size), make(map[string]*testNode)
		for i := range nodes {
			nodes[i] = &testNode{t: t, id: string(rune('a' + i)), network: network}
			network[nodes[i].id] = nodes[i]
		}
		for _, n := range nodes {
			n.see(nodes...)
			n.start()
			t.Cleanup(func() { n.stop() })
		}
		time.Sleep(time.Second + time.Millisecond)
		test(t, nodes)
	})
}

// see sets the node's member list.
func (n *testNode) see(members ...*testNode) {
	var ids []string
	for _, m := range members {
		if m != n {
			ids = append(ids, m.id)
		}
	}
	n.view.Store(&ids)
}

func (n *testNode) start() {
	never := func() bool { return false }
	owners := routeowner.New(routeowner.Config{SelfID: n.id, Unavailable: never})
	s := New(Config{SelfID: n.id, Store: n, Peers: n, RouteOwners: owners, Draining: never, Logger: slog.New(slog.DiscardHandler)})
	s.Ordered = n.ordered
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	n.service.Store(s)
	running.Go(func() { _ = s.Run(ctx) })
	n.stop = func() { n.service.Store(nil); cancel(); running.Wait() }
}

func (n *testNode) restart() {
	n.stop()
	n.start()
	time.Sleep(probeInterval)
}

func (n *testNode) hang()   { n.delay.Store(int64(time.Hour)) }
func (n *testNode) resume() { n.delay.Store(0) }

func (n *testNode) PeerIDs() []string { return *n.view.Load() }

func (n *testNode) Post(ctx context.Context, id, path string, body []byte) ([]byte, error) {
	if n.noSockets.Load() {
		return nil, syscall.EMFILE
	}
	to := n.network[id]
	if to.blocked.Load() {
		if liveness.KindOf(ctx) != liveness.Probe {
			return nil, liveness.ErrSilent
		}
		<-ctx.Done()
		return nil, &egress.Error{Err: ctx.Err()}
	}
	deadline, _ := ctx.Deadline()
	delay, limit := time.Duration(to.delay.Load()), time.Until(deadline)-time.Microsecond // like a connection, it times out before ctx
	if ctxtime.Sleep(ctx, min(delay, limit)); delay >= limit || ctx.Err() != nil {
		to.cancelled.Add(1)
		return nil, context.DeadlineExceeded
	}
	s := to.service.Load()
	if s == nil {
		return nil, syscall.ECONNREFUSED
	}
	var q request
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, err
	}
	if len(q.Name) > 0 || len(q.Keys) > 0 {
		to.lookups.Add(1)
	}
	w := httptest.NewRecorder()
	s.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodPost, path, bytes.NewReader(body)))
	return w.Body.Bytes(), nil
}

// add stores a job without the Service.
func (n *testNode) add(r job.Request) {
	n.mu.Lock()
	defer n.mu.Unlock()
	number := len(n.jobs) + 1
	n.jobs = append(n.jobs, &job.Job{ID: job.ID{byte(number >> 16), byte(number >> 8), byte(number)}, Request: r})
}

func position(id job.ID) int { return (int(id[0])<<16 | int(id[1])<<8 | int(id[2])) - 1 }

func (n *testNode) expireAll() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.jobs = nil
}

func (n *testNode) Find(_ context.Context, key job.KeyHash) (store.Holder, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.unreadable.Load() {
		return store.Holder{}, syscall.EIO
	}
	for _, j := range n.jobs[:min(len(n.jobs), 100)] { // no test looks up a later job
		if j.Request.Key().Hash() == key {
			return store.Holder{ID: j.ID}, nil
		}
	}
	return store.Holder{}, store.ErrNotFound
}

func (n *testNode) Get(_ context.Context, id job.ID) (job.Snapshot, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return job.Snapshot{Job: n.jobs[position(id)]}, nil
}

func (n *testNode) List(_ context.Context, q store.Query) (page store.Page, _ error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	jobs := n.jobs
	if !q.Before.IsZero() {
		jobs = jobs[:position(q.Before)]
	}
	for _, j := range slices.Backward(jobs) {
		if q.UserID == "" || q.UserID == j.Request.UserID {
			page.Jobs = append(page.Jobs, job.Snapshot{Job: j})
		}
		if len(page.Jobs) == q.Limit {
			page.Next = j.ID
			break
		}
	}
	return page, nil
}

func keyOf(user, name string) job.Request {
	return job.Request{UserID: user, KeyName: name, Scope: job.ScopeUser}
}
