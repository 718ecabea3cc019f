package nodetest_test

import (
	"encoding/base64"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/batchwire"
	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// noise returns text that the store cannot compress.
func noise(bytes int) string {
	raw := make([]byte, bytes/4*3)
	_, _ = rand.NewChaCha8([32]byte{}).Read(raw)
	return base64.StdEncoding.EncodeToString(raw)
}

// largeFor responds with 300 KB to the API key "key", and briefly to any other.
func largeFor(wait time.Duration) func(nodetest.Request) nodetest.Reply {
	large := `{"data": "` + noise(300<<10) + `"}`
	return func(q nodetest.Request) nodetest.Reply {
		if q.Header.Get("Authorization") != "Bearer key" {
			return echoAfter(0)(q)
		}
		return nodetest.Status(200).Body(large).With("Content-Type", "application/json").Late(wait)
	}
}

func storeOf(bytes int64) func(*node.Config) {
	return func(c *node.Config) { c.DBMaxBytes = node.AutoInt(bytes) }
}

func (c batchCaller) wantWaiting(id, reason string) batchwire.Batch {
	c.t.Helper()
	b := c.batch(id)
	if b.Status != batchwire.InProgress || b.RequestCounts.Failed != 0 || !strings.Contains(b.Aquifer.Waiting, reason) {
		c.t.Fatalf("the batch is %+v, want it to wait with %q", b, reason)
	}
	return b
}

func TestBatchLosesNoResponseOnAFullDisk(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Answer(largeFor(2 * time.Second))
		c := s.keyHolder()
		spare, id := c.file(numberedLines(1)), c.start(40)
		time.Sleep(time.Second)
		s.node.Disk.Resize(s.node.Disk.Used())
		time.Sleep(15 * time.Minute) // longer than an attempt may take
		c.wantWaiting(id, "the disk is full")
		s.wantTargetRequests(8)
		c.upload("purpose", "batch", "file", numberedLines(1)).want(t, http.StatusServiceUnavailable, "disk_full")
		c.upload("file", noise(1<<20), "purpose", "batch").want(t, http.StatusServiceUnavailable, "disk_full")
		c.do("DELETE /files/"+spare, "").want(t, 200, "")

		s.node.Disk.Resize(nodetest.DiskSize)
		b := c.await(id)
		if got, size := c.results("/batches/" + id + "/results"); b.RequestCounts.Completed != 40 || size < 40*300<<10 {
			t.Errorf("the batch is %+v, with %d results in %d bytes", b, len(got), size)
		}
		s.wantTargetRequests(40)
	}, localBatches, takes(100, 8))
}

func TestOnlyTheUserWhoFillsTheStoreWaits(t *testing.T) {
	const limit = 24 << 20
	play(t, func(t *testing.T, s *stage) {
		s.target.Answer(largeFor(time.Second))
		c, other := s.keyHolder(), s.batchCaller("/via/api/v1", "Authorization", "Bearer other")
		spare, id := c.file(noise(4<<20)), c.start(20)
		for range 2 { // before and after a restart
			time.Sleep(3 * time.Minute)
			if b := c.wantWaiting(id, "your files and batches"); b.RequestCounts.Completed < 13 || b.RequestCounts.Completed > 17 {
				t.Errorf("%d results of 300 KB are stored beside 4 MB, want a third of 24 MB in all", b.RequestCounts.Completed)
			}
			c.upload("purpose", "batch", "file", numberedLines(1)).want(t, http.StatusTooManyRequests, "batch_storage")
			other.do("POST /chat/completions", `{"model": "m"}`).want(t, 200, "echo")
			other.wantEchoes(other.start(5), 5)
			s.node.Kill(nodetest.ProcessDeath)
			s.node.Start()
		}
		time.Sleep(time.Minute)
		admin := s.batchCaller("")
		admin.do("GET /files?user_id="+c.batch(id).Aquifer.UserID, "").want(t, 200, spare)
		admin.do("DELETE /files/"+spare, "").want(t, 200, `"deleted":true`)
		if b := c.await(id); b.RequestCounts.Completed != 20 {
			t.Errorf("the batch is %+v", b)
		}
		s.wantTargetRequests(20 + 2*6)
	}, localBatches, takes(100, 100), storeOf(limit))
}

func TestBatchThatWaitsForSpaceCanBeCancelledAtAnyNode(t *testing.T) {
	runCluster(t, "static", 2, func(t *testing.T, r *testCluster) {
		r.target.Answer(largeFor(time.Second))
		c := r.keyHolder()
		id := c.start(300)
		time.Sleep(time.Minute)
		for _, r.node = range r.nodes {
			c.wantWaiting(id, "your files and batches")
		}
		c.do("POST /batches/"+id+"/cancel", "").want(t, 200, "")
		b := c.await(id)
		r.wantTargetRequests(b.RequestCounts.Completed)

		r.batchCaller("").do("DELETE /files/"+*b.OutputFileID, "").want(t, 200, "")
		if b := c.await(c.start(10)); b.RequestCounts.Completed != 10 {
			t.Errorf("after the deletion, a batch is %+v", b)
		}
	}, localBatches, takes(100, 100), storeOf(24<<20))
}
