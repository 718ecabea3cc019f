package mcp_test

import (
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func TestWaitReportsATargetThatIsDown(t *testing.T) {
	for cause, begin := range map[string]func(*nodetest.Server){
		"connection refused":    (*nodetest.Server).Stop,
		"upstream returned 502": func(s *nodetest.Server) { s.Reply(nodetest.Status(502)) },
	} {
		nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
			target, a := f.Target("api.test"), connect(t, f, startNode(f, "one"))
			a.call("aquifer_wait_job", args{"job_id": a.enqueue("before", target.URL("/"), nil)})
			begin(target)
			wait, began := args{"job_id": a.enqueue("during", target.URL("/"), nil)}, time.Now()
			r := a.call("aquifer_wait_job", wait)
			if took := time.Since(began); r.Status != "queued" || !r.TimedOut || !strings.Contains(r.TargetDown, cause) || took > 20*time.Second {
				t.Errorf("after %v, the wait returned %+v", took, r)
			}
			if cause == "connection refused" {
				target.Start()
			}
			target.Reply(nodetest.Status(200))
			if r := a.call("aquifer_wait_job", wait); r.Status != "completed" {
				t.Errorf("the next wait returned %+v", r)
			}
		})
	}
}

func TestWaitReportsAJobThatItsTargetsEntryKeepsRetrying(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		target, a := f.Target("api.test"), connect(t, f, startNode(f, "one", func(c *node.Config) {
			entry := &c.Targets.Default
			entry.MaxRetries, entry.HasMaxRetries, entry.Require2xx = -1, true, true
		}))
		target.Reply(nodetest.Status(404))
		wait, began := args{"job_id": a.enqueue("event", target.URL("/"), nil)}, time.Now()
		r := a.call("aquifer_wait_job", wait)
		if took := time.Since(began); r.Status != "queued" || !strings.Contains(r.TargetDown, "upstream returned 404") || took > 20*time.Second {
			t.Errorf("after %v, the wait returned %+v", took, r)
		}
		target.Reply(nodetest.Status(200))
		time.Sleep(time.Minute)
		if r := a.call("aquifer_wait_job", wait); r.Status != "completed" || r.TargetDown != "" {
			t.Errorf("the next wait returned %+v", r)
		}
		target.Answer(func(r nodetest.Request) nodetest.Reply {
			if r.Header.Get("X-Aqueduct-Attempt") == "1" {
				return nodetest.Status(429).With("Retry-After", "1")
			}
			return nodetest.Status(200).Late(20 * time.Second)
		})
		if r := a.call("aquifer_wait_job", args{"job_id": a.enqueue("limited", target.URL("/"), nil)}); r.Status != "completed" {
			t.Errorf("the wait for a job that runs after a 429 returned %+v", r)
		}
	})
}
