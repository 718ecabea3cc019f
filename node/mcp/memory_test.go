package mcp_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/a2a"
	"github.com/aquifer-fleet/aquifer/node/adapter"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/mcp"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func waitCall(id int, jobID string) string {
	return fmt.Sprintf(`{"jsonrpc":"2.0","id":%d,"method":"tools/call","params":{"name":"aquifer_wait_job","arguments":{"job_id":%q}}}`, id, jobID)
}

func TestUnfinishedUploadsCountAgainstTheBodyBudget(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		n := f.NewNode("a", func(c *node.Config) { c.MemoryLimitMB = 4096 })
		n.Adapters = func() []adapter.Adapter { return []adapter.Adapter{mcp.HTTP(), a2a.New(a2a.Config{})} }
		n.Start()
		reserved := func() int64 {
			synctest.Wait()
			health, err := n.Client().Health(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			return health.Admission.MemoryReservedMB
		}
		for _, path := range []string{"/mcp", "/"} {
			body, upload := io.Pipe()
			go func() {
				if resp, err := (&http.Client{Transport: f.Transport("agent.test")}).Post(n.URL()+path, "application/json", body); err == nil {
					_ = resp.Body.Close()
				}
			}()
			_, _ = upload.Write(make([]byte, 900<<10))
			during := reserved()
			_ = upload.Close()
			if after := reserved(); during != 1 || after != 0 {
				t.Errorf("%s: %d MB were reserved during the upload and %d MB after it", path, during, after)
			}
		}
	})
}

type budget struct{ free atomic.Int64 }

func (b *budget) Release(bytes int64) { b.free.Add(bytes) }

func (b *budget) Reserve(bytes int64) error {
	if b.free.Add(-bytes) < 0 {
		b.Release(bytes)
		return fault.New(fault.Overloaded, "no memory")
	}
	return nil
}

func TestPendingCallsOnStdioCountAgainstTheBodyBudget(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		const size = 300 << 10 // for four calls
		c, memory := f.Node("a").Client(), new(budget)
		memory.Release(size)
		f.Target("api.test").Reply(nodetest.Text("ok").Late(10 * time.Second))
		receipt, err := c.SubmitJSON(t.Context(), []byte(`{"user_id":"ada","idempotent_key":"k","method":"GET","url":"http://api.test/"}`))
		if err != nil {
			t.Fatal(err)
		}
		lines := []string{initialize}
		for i := range 30 {
			lines = append(lines, waitCall(i+1, receipt.JobID))
		}
		out := strings.Join(pipeTo(t, adapter.Host{Client: c, Memory: memory}, lines...), "\n")
		// The call of initialize may still be pending.
		if rejected := strings.Count(out, `"code":-32000,"message":"no memory"`); rejected != 10 && rejected != 11 || memory.free.Load() != size {
			t.Errorf("%d calls were rejected, and %d bytes are free", rejected, memory.free.Load())
		}
	})
}
