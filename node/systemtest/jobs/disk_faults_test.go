package jobs_test

import (
	"errors"
	"net/http"
	"syscall"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// large gives a job a large, incompressible body that fills a disk quickly.
func large(sub *client.Submission) {
	sub.Body = make([]byte, 300_000)
	x := uint32(len(sub.IdempotentKey)) + uint32(sub.IdempotentKey[len(sub.IdempotentKey)-1])*7919
	for i := range sub.Body {
		x = x*1664525 + 1013904223
		sub.Body[i] = 'a' + byte(x>>28)
	}
}

// fill submits large jobs until the node rejects one. It returns the accepted IDs and the rejection.
func fill(s *fixture.Stage) (ids []string, refusal *client.Error) {
	s.T.Helper()
	for len(ids) < 1000 {
		got, err := s.Node.Client().Submit(s.T.Context(), s.Submission(large))
		if err != nil {
			if !errors.As(err, &refusal) || refusal.Fault.RetryAfter == 0 {
				s.T.Fatalf("after %d jobs: %v", len(ids), err)
			}
			return ids, refusal
		}
		ids = append(ids, got.JobID)
		<-time.After(10 * time.Millisecond)
	}
	s.T.Fatal("the disk does not become full")
	return nil, nil
}

// readyStatus returns the status of GET /ready.
func readyStatus(s *fixture.Stage) int {
	s.T.Helper()
	r, err := http.NewRequestWithContext(s.T.Context(), http.MethodGet, s.Node.URL()+"/ready", http.NoBody)
	if err != nil {
		s.T.Fatal(err)
	}
	resp, err := s.Transport("balancer").RoundTrip(r)
	if err != nil {
		s.T.Fatal(err)
	}
	if err := resp.Body.Close(); err != nil {
		s.T.Fatal(err)
	}
	return resp.StatusCode
}

// reopens waits until the node accepts jobs again.
func reopens(s *fixture.Stage, limit time.Duration) {
	s.T.Helper()
	s.Until(limit, "intake open again", func() bool {
		_, err := s.Node.Client().Submit(s.T.Context(), s.Submission())
		return err == nil
	})
}

// Jobs fill a small volume. The node rejects new jobs before the disk is full, keeps running its backlog, and accepts jobs again
// once space is freed.
func TestIntakeClosesBeforeTheDiskIsFull(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		s := &fixture.Stage{Fleet: f, T: t, Target: f.Target("target.test"), Receiver: f.Receiver("receiver.test")}
		s.Node = f.NewNode("one", fixture.Takes(2, 4))
		s.Node.Disk.Resize(32 << 20)
		s.Node.MayFail = true // a compaction may have to wait for space
		s.Node.Start()

		s.Target.Reply(nodetest.Text("done").Late(time.Second))
		ids, refusal := fill(s)
		if refusal.Status != 429 || refusal.Fault.Limit == nil || refusal.Fault.Limit.Reason != "db_size" {
			t.Errorf("refused with %v", refusal)
		}
		if used := s.Node.Disk.Used(); used > 31<<20 {
			t.Errorf("refused when %d MB of 32 were used", used>>20)
		}
		s.Node.WaitIdle()
		for _, id := range ids {
			fixture.WantStory(t, s.Get(id), "completed 200: 200; delivered after 1")
		}
		reopens(s, 3*time.Hour)
	})
}

// Another program fills the disk. The node rejects new jobs, finishes its backlog, and recovers on its own once there is space. A
// node can also start on a full disk.
func TestNodeRecoversFromADiskFilledByOthers(t *testing.T) {
	t.Parallel()
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Node.MayFail = true
		s.Target.Reply(nodetest.Text("done").Late(time.Second))
		var accepted []string
		for range 20 {
			accepted = append(accepted, s.Submit(large))
		}
		<-time.After(3 * time.Second)
		s.Node.Disk.Resize(s.Node.Disk.Used() + 200_000)
		ids, refusal := fill(s)
		if refusal.Status != 503 && refusal.Status != 429 && refusal.Status != 507 {
			t.Errorf("refused with %v", refusal)
		}
		if ready := readyStatus(s); refusal.Status == http.StatusServiceUnavailable && ready != http.StatusServiceUnavailable {
			t.Errorf("ready says %d on a full disk", ready)
		}
		accepted = append(accepted, ids...)
		s.Node.WaitIdle()
		for _, id := range accepted {
			fixture.WantStory(t, s.Get(id), "completed 200: 200; delivered after 1")
		}
		full := s.Node.Disk.Used()
		s.Node.Stop()
		s.Node.Disk.Resize(full)
		s.Node.Start()
		if j := s.Get(accepted[0]); j.Status != job.Completed {
			t.Errorf("after the restart: %s", fixture.Story(j))
		}
		s.Node.Disk.Resize(nodetest.DiskSize)
		reopens(s, time.Minute)
		if ready := readyStatus(s); ready != http.StatusOK {
			t.Errorf("ready says %d when there is room", ready)
		}
	}, fixture.Takes(2, 4), func(c *node.Config) { c.DBMaxBytes = 0 })
}

// No write has failed yet, so only the volume's free space shows that the disk is full.
func TestIdleNodeReportsADiskFilledByOthers(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Node.Disk.Resize(s.Node.Disk.Used())
		time.Sleep(time.Second)
		if ready, gauge := readyStatus(s), s.Node.Gauge("aquifer_admission_disk_full"); ready != http.StatusServiceUnavailable || gauge != 1 {
			t.Errorf("GET /ready returns %d, and the gauge is %v", ready, gauge)
		}
		ids, refusal := fill(s)
		if len(ids) > 0 || refusal.Status != http.StatusServiceUnavailable || refusal.Fault.Limit.Reason != "disk_full" {
			t.Errorf("rejected with %v after %d jobs", refusal, len(ids))
		}
		s.Node.Disk.Resize(nodetest.DiskSize)
		reopens(s, time.Second)
		if ready := readyStatus(s); ready != http.StatusOK {
			t.Errorf("GET /ready returns %d when there is room", ready)
		}
	})
}

// When syncs hang, the node stops accepting jobs before much data is at risk. Accepted jobs still run, reads work, and the node
// accepts jobs again when the disk recovers.
func TestStuckDiskClosesTheIntake(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("done").Late(5 * time.Second))
		before := s.Submit()
		s.Node.Disk.Stick(true)
		var refusal *client.Error
		s.Until(10*time.Second, "intake closed", func() bool {
			_, err := s.Node.Client().Submit(t.Context(), s.Submission(fixture.User("other"), retries(0)))
			return errors.As(err, &refusal)
		})
		if refusal.Status != 429 || refusal.Fault.Limit == nil || refusal.Fault.Limit.Reason != "sync_lag" || refusal.Fault.RetryAfter == 0 {
			t.Errorf("refused with %v", refusal)
		}
		if h, err := s.Node.Client().Health(t.Context()); err != nil || h.Admission.SyncLagMS < 1000 || h.Admission.SyncLagMS > 3000 {
			t.Errorf("health %+v, %v", h, err)
		}
		fixture.WantStory(t, s.Settled(before), "completed 200: 200; delivered after 1")
		s.Node.Disk.Stick(false)
		reopens(s, 5*time.Second)
	}, fixture.Flushed)
}

// A node whose disk fails exits with an error that names the cause. Once the disk is repaired, the next process has every
// acknowledged job.
func TestBrokenDiskStopsTheNode(t *testing.T) {
	for name, c := range map[string]struct {
		writes, syncs error
		edit          func(*node.Config)
	}{
		"writes fail, flush": {syscall.EIO, syscall.EIO, fixture.Flushed},
		"writes fail, sync":  {syscall.EIO, nil, fixture.Defaults},
		"syncs fail, sync":   {nil, syscall.EIO, fixture.Defaults},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.Node.MayFail = true
				var ids []string
				for range 10 {
					ids = append(ids, s.Submit())
				}
				s.Until(time.Minute, "some are sent", func() bool { return len(s.Target.Requests()) > 2 })
				s.Node.Disk.Break(c.writes, c.syncs)
				if _, err := s.Node.Client().Submit(t.Context(), s.Submission()); err == nil {
					t.Error("a job was taken that cannot be stored")
				}
				if err := s.Node.Fallen(); !errors.Is(err, syscall.EIO) {
					t.Errorf("the node ended with %v", err)
				}
				s.Node.Disk.Break(nil, nil)
				s.Node.Start()
				s.Node.WaitIdle()
				for _, id := range ids {
					if j := s.Get(id); j.Status != job.Completed || j.Webhook.State != job.WebhookDelivered {
						t.Errorf("job went %s", fixture.Story(j))
					}
				}
			}, c.edit)
		})
	}
}
