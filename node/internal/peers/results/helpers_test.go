package results_test

import (
	"context"
	"encoding/json"
	"errors"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/internal/testkit/metrictest"
	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/results"
	"github.com/aquifer-fleet/aquifer/node/job"
)

func TestMain(m *testing.M) { valkeytest.Main(m) }

// long is a timeout that is safe on a busy machine.
const long = 10 * time.Second

// node is a test node with its Region.
type node struct {
	*results.Region
	t      *testing.T
	tag    job.NodeTag
	reg    *prometheus.Registry
	number byte // counts the node's jobs
	stop   func()
}

// config returns the configuration of a node whose job IDs carry the tag of name.
func config(url, name string) results.Config {
	return results.Config{
		Target: link.Target{URL: url}, Node: job.TagOf(name), Timeout: long, Claims: true, Results: true, MaxBytes: 100,
	}
}

// start runs a node until the test ends.
func start(t *testing.T, c results.Config) *node {
	t.Helper()
	n := &node{t: t, tag: c.Node, reg: prometheus.NewRegistry()}
	c.Registerer = n.reg
	var err error
	if n.Region, err = results.New(c); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if err := n.Run(ctx); err != nil {
			t.Error(err)
		}
	}()
	n.stop = func() {
		cancel()
		<-ended
		n.Close()
	}
	t.Cleanup(n.stop)
	return n
}

// pair runs two nodes that share one Valkey.
func pair(t *testing.T) (s *valkeytest.Server, a, b *node) {
	t.Helper()
	s = valkeytest.Start(t)
	return s, start(t, config(s.URL(), "a")), start(t, config(s.URL(), "b"))
}

// job returns a new job of this node with the given key.
func (n *node) job(user, name string) *job.Job {
	n.number++
	now := time.Now()
	id := job.ID{15: n.number}
	copy(id[6:9], n.tag[:])
	return &job.Job{
		ID: id, Request: job.Request{UserID: user, KeyName: name}, CreatedAt: now.UnixMilli(), Deadline: now.Add(time.Hour).UnixMilli(),
	}
}

// mustClaim claims a job's key and fails the test unless that succeeds.
func (n *node) mustClaim(j *job.Job) {
	n.t.Helper()
	if h, err := n.Claim(n.t.Context(), j.Request.Key(), j.ID, 0); h != nil || err != nil {
		n.t.Errorf("the key is held: %+v, %v", h, err)
	}
}

// wantDuplicate claims j's key and checks that other already owns it.
func (n *node) wantDuplicate(j, other *job.Job, status job.Status) *results.Holder {
	n.t.Helper()
	h, err := n.Claim(n.t.Context(), j.Request.Key(), j.ID, 0)
	if err != nil || h == nil || h.ID != other.ID || h.Status != status {
		n.t.Fatalf("got %+v, %v, want %s, which is %s", h, err, other.ID, status)
	}
	return h
}

// ended returns j as a finished job with the given response body.
func ended(j *job.Job, body string) job.Snapshot {
	return job.Snapshot{Job: j, State: job.State{
		Status: job.Completed, EndedAt: time.Now().UnixMilli(), Result: &job.Result{Status: 200, ContentType: "text/plain", Body: []byte(body)},
	}}
}

func (n *node) counted(name, outcome string) float64 {
	n.t.Helper()
	return metrictest.Value(n.t, n.reg, name, outcome)
}

// waitForValue waits until the JSON object at key has the given fields, and returns it.
func waitForValue(t *testing.T, s *valkeytest.Server, key string, fields map[string]any) (got map[string]any) {
	t.Helper()
	valkeytest.Until(t, func() error {
		text := s.Get(key)
		got = nil
		if err := json.Unmarshal([]byte(text), &got); err != nil {
			return err
		}
		for name, want := range fields {
			if got[name] != want {
				return errors.New(name + " is not there: " + text)
			}
		}
		return nil
	})
	return got
}

func entryKey(j *job.Job) string {
	return "aqueduct:idempotency:" + j.Request.Key().WireHash()
}

func resultKey(j *job.Job) string {
	return "aqueduct:result:" + j.Request.Key().WireHash()
}
