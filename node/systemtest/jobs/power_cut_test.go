package jobs_test

import (
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// cutPower fails the power of a node at once, restarts it, and checks that it has the jobs.
func cutPower(t *testing.T, n *nodetest.Node, ids ...string) {
	t.Helper()
	n.Kill(nodetest.PowerCut)
	n.Start()
	for _, id := range ids {
		if _, err := n.Client().Get(t.Context(), id); err != nil {
			t.Fatalf("an acknowledged job is gone after a power cut: %v", err)
		}
	}
}

// kinds are the ways in which the store takes a new job.
var kinds = map[string]func(*client.Submission){
	"queued":  fixture.NoWebhook,
	"delayed": fixture.DelayedBy(time.Minute),
	"ordered": func(sub *client.Submission) { sub.OrderKey = "account-7" },
}

func TestAcknowledgedJobSurvivesAPowerCutByDefault(t *testing.T) {
	for name, kind := range kinds {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				var ids []string
				for range 5 {
					ids = append(ids, s.Submit(kind))
					cutPower(t, s.Node, ids...)
				}
				for range 3 {
					ids = append(ids, submitInBulk(t, s, 150, kind)...)
					cutPower(t, s.Node, ids...)
				}
				time.Sleep(time.Minute)
			}, fixture.Takes(1000, 10))
		})
	}
}

func submitInBulk(t *testing.T, s *fixture.Stage, count int, edit ...func(*client.Submission)) (ids []string) {
	t.Helper()
	jobs := make([]client.Submission, count)
	for i := range jobs {
		jobs[i] = s.Submission(edit...)
	}
	results, err := s.Node.Client().SubmitBatch(t.Context(), jobs)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range results {
		if r.Err != nil {
			t.Fatal(r.Err)
		}
		ids = append(ids, r.Receipt.JobID)
	}
	return ids
}

func TestRedriveSurvivesAPowerCutByDefault(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		for range 3 {
			id := s.Submit(fixture.DelayedBy(time.Hour))
			if _, err := s.Node.Client().Cancel(t.Context(), id); err != nil {
				t.Fatal(err)
			}
			again, err := s.Node.Client().Redrive(t.Context(), id)
			if err != nil {
				t.Fatal(err)
			}
			cutPower(t, s.Node, again.JobID)
			if repeat, err := s.Node.Client().Redrive(t.Context(), id); err != nil || repeat.JobID != again.JobID {
				t.Errorf("a repeat got %+v, %v, want the rerun %s", repeat, err, again.JobID)
			}
			s.Node.KeepsWork = true
		}
	})
}

func TestHandedOffJobsSurviveAPowerCutOfTheirNewNodeByDefault(t *testing.T) {
	fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, tenant string) {
		var ids []string
		for range 20 {
			ids = append(ids, r.SubmitAt(r.Nodes[0], r.Submission(fixture.User(tenant), fixture.DelayedBy(time.Hour))))
		}
		var acknowledged atomic.Bool
		r.Net.Tap(func(tr nodetest.Traffic) { // the power fails when the old node acts on the acknowledgement
			if tr.From == r.Nodes[0].Machine.Name() && tr.Data != nil && r.Nodes[1].Running() && r.Nodes[1].Gauge("aquifer_delayed_jobs") == 20 &&
				r.Nodes[0].Gauge("aquifer_delayed_jobs") == 0 {
				acknowledged.Store(true)
				r.Nodes[1].Kill(nodetest.PowerCut)
			}
		})
		r.Nodes[0].Stop()
		r.Net.Tap(nil)
		if !acknowledged.Load() {
			t.Fatal("the jobs have not moved")
		}
		cutPower(t, r.Nodes[1], ids...)
		r.Nodes[1].KeepsWork = true
	})
}

func TestBulkSubmissionSharesItsSyncsAndKeepsItsOrder(t *testing.T) {
	for name, kind := range kinds {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				const count = 100
				s.Node.Disk.Stick(true) // so every job must reach the store before the first sync ends
				numbered := 0
				done := make(chan []string)
				go func() {
					done <- submitInBulk(t, s, count, kind, func(sub *client.Submission) {
						numbered++
						sub.URL += fmt.Sprintf("?n=%03d", numbered)
					})
				}()
				time.Sleep(100 * time.Millisecond)
				written, sent := len(s.List(client.Query{})), s.Calls()
				s.Node.Disk.Stick(false)
				<-done
				if written != count || sent != 0 {
					t.Errorf("before the first sync ended, %d of %d jobs were written and %d sent", written, count, sent)
				}
				s.Node.WaitIdle()
				s.Until(time.Hour, "all jobs have run", func() bool { return s.Calls() == count })
				var urls []string
				for _, r := range s.Target.Requests() {
					urls = append(urls, r.Path)
				}
				if !slices.IsSorted(urls) {
					t.Errorf("the jobs ran in the order %v", urls)
				}
			}, fixture.Takes(1000, 1))
		})
	}
}

func TestCallThatEndsWithItsClientWaitsForNoSync(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("ok").Late(10 * time.Millisecond))
		s.Node.Disk.Stick(true)
		calls := s.Burst(3, "m") // two of them are queued
		time.Sleep(500 * time.Millisecond)
		sent := s.Calls()
		s.Node.Disk.Stick(false)
		if sent != len(calls) {
			t.Errorf("%d of %d calls were sent before a sync", sent, len(calls))
		}
		fixture.WantAll(t, calls, http.StatusOK, "ok", time.Minute)
	}, fixture.Route(0), fixture.Takes(1000, 1))
}
