package batches_test

import (
	"encoding/base64"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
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
			return fixture.EchoAfter(0)(q)
		}
		return nodetest.Status(200).Body(large).With("Content-Type", "application/json").Late(wait)
	}
}

func storeOf(bytes int64) func(*node.Config) {
	return func(c *node.Config) { c.DBMaxBytes = node.AutoInt(bytes) }
}

func wantWaiting(c fixture.BatchCaller, id, reason string) batchwire.Batch {
	c.T.Helper()
	b := c.Batch(id)
	if b.Status != batchwire.InProgress || b.RequestCounts.Failed != 0 || !strings.Contains(b.Aquifer.Waiting, reason) {
		c.T.Fatalf("the batch is %+v, want it to wait with %q", b, reason)
	}
	return b
}

func TestBatchLosesNoResponseOnAFullDisk(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(largeFor(2 * time.Second))
		c := s.KeyHolder()
		spare, id := c.File(fixture.NumberedLines(1)), c.Start(40)
		time.Sleep(time.Second)
		s.Node.Disk.Resize(s.Node.Disk.Used())
		time.Sleep(15 * time.Minute) // longer than an attempt may take
		wantWaiting(c, id, "the disk is full")
		s.WantTargetRequests(8)
		c.Upload("purpose", "batch", "file", fixture.NumberedLines(1)).Want(t, http.StatusServiceUnavailable, "disk_full")
		c.Upload("file", noise(1<<20), "purpose", "batch").Want(t, http.StatusServiceUnavailable, "disk_full")
		c.Do("DELETE /files/"+spare, "").Want(t, 200, "")

		s.Node.Disk.Resize(nodetest.DiskSize)
		b := c.Await(id)
		if got, size := c.Results("/batches/" + id + "/results"); b.RequestCounts.Completed != 40 || size < 40*300<<10 {
			t.Errorf("the batch is %+v, with %d results in %d bytes", b, len(got), size)
		}
		s.WantTargetRequests(40)
	}, fixture.LocalBatches, fixture.Takes(100, 8))
}

func TestOnlyTheUserWhoFillsTheStoreWaits(t *testing.T) {
	const limit = 24 << 20
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(largeFor(time.Second))
		c, other := s.KeyHolder(), s.BatchCaller("/via/api/v1", "Authorization", "Bearer other")
		spare, id := c.File(noise(4<<20)), c.Start(20)
		for range 2 { // before and after a restart
			time.Sleep(3 * time.Minute)
			if b := wantWaiting(c, id, "your files and batches"); b.RequestCounts.Completed < 13 || b.RequestCounts.Completed > 17 {
				t.Errorf("%d results of 300 KB are stored beside 4 MB, want a third of 24 MB in all", b.RequestCounts.Completed)
			}
			c.Upload("purpose", "batch", "file", fixture.NumberedLines(1)).Want(t, http.StatusTooManyRequests, "batch_storage")
			other.Do("POST /chat/completions", `{"model": "m"}`).Want(t, 200, "echo")
			other.WantEchoes(other.Start(5), 5)
			s.Node.Kill(nodetest.ProcessDeath)
			s.Node.Start()
		}
		time.Sleep(time.Minute)
		admin := s.BatchCaller("")
		admin.Do("GET /files?user_id="+c.Batch(id).Aquifer.UserID, "").Want(t, 200, spare)
		admin.Do("DELETE /files/"+spare, "").Want(t, 200, `"deleted":true`)
		if b := c.Await(id); b.RequestCounts.Completed != 20 {
			t.Errorf("the batch is %+v", b)
		}
		s.WantTargetRequests(20 + 2*6)
	}, fixture.LocalBatches, fixture.Takes(100, 100), storeOf(limit))
}

func TestBatchThatWaitsForSpaceCanBeCancelledAtAnyNode(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		r.Target.Answer(largeFor(time.Second))
		c := r.KeyHolder()
		id := c.Start(300)
		time.Sleep(time.Minute)
		for _, r.Node = range r.Nodes {
			wantWaiting(c, id, "your files and batches")
		}
		c.Do("POST /batches/"+id+"/cancel", "").Want(t, 200, "")
		b := c.Await(id)
		r.WantTargetRequests(b.RequestCounts.Completed)

		r.BatchCaller("").Do("DELETE /files/"+*b.OutputFileID, "").Want(t, 200, "")
		if b := c.Await(c.Start(10)); b.RequestCounts.Completed != 10 {
			t.Errorf("after the deletion, a batch is %+v", b)
		}
	}, fixture.LocalBatches, fixture.Takes(100, 100), storeOf(24<<20))
}
