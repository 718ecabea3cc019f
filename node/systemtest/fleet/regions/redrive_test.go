package regions_test

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func authorization(value string) client.HeaderChanges {
	return client.HeaderChanges{Headers: map[string]string{"Authorization": value}}
}

// redriveEverywhere sends the same redrive to every node at once, and returns the one rerun that all have named.
func (w *world) redriveEverywhere(id string, wantNew int) string {
	w.t.Helper()
	nodes := slices.Concat(w.ams, w.iad, w.ord, w.ams)
	receipts := make([]client.Receipt, len(nodes))
	var sending sync.WaitGroup
	for i, n := range nodes {
		sending.Go(func() {
			var err error
			if receipts[i], err = n.Client().RedriveWith(w.t.Context(), id, authorization("new")); err != nil {
				w.t.Errorf("%s: %v", n.Name, err)
			}
		})
	}
	sending.Wait()
	for _, r := range receipts {
		if !r.Duplicate {
			wantNew--
		}
		if r.JobID != receipts[0].JobID || r.RedriveOf != id {
			w.t.Fatalf("the receipts differ: %+v", receipts)
		}
	}
	if wantNew != 0 {
		w.t.Errorf("the wrong number of receipts are duplicates: %+v", receipts)
	}
	return receipts[0].JobID
}

func TestJobIsRedrivenOnce(t *testing.T) {
	for _, copies := range []string{"one copy", "a copy in two regions"} {
		t.Run(copies, func(t *testing.T) {
			run(t, 2, func(t *testing.T, w *world) {
				id, c := w.submit(w.ams[0], "ada"), w.ord[0].Client()
				if w.finish(id); copies != "one copy" {
					w.drain(false)
					if err := c.ResumeRegion(t.Context(), "ams"); err != nil {
						t.Fatal(err)
					}
					time.Sleep(10 * time.Second)
				}
				rerun := w.redriveEverywhere(id, 1)
				w.finish(rerun)
				for _, n := range slices.Concat(w.ams, w.iad) {
					n.Kill(nodetest.ProcessDeath)
					n.Start()
				}
				time.Sleep(15 * time.Second)
				w.redriveEverywhere(id, 0)
				if got, err := c.Redrive(t.Context(), id); err != nil || got.JobID != rerun || got.Status != job.Completed {
					t.Errorf("a repeat without headers got %+v, %v", got, err)
				}
				_, err := c.RedriveWith(t.Context(), id, authorization("other"))
				if !fault.Is(err, fault.Conflict) || !strings.Contains(err.Error(), rerun) {
					t.Errorf("a repeat with other headers got %v", err)
				}
				w.wantRuns(2)
				again, err := c.RedriveAgain(t.Context(), id, authorization("other"))
				if err != nil {
					t.Fatal(err)
				}
				w.finish(again.JobID)
				w.wantRuns(3)
			})
		})
	}
}

func TestRerunOfACancelledJobKeepsItsTimesAndIsFoundAfterAMove(t *testing.T) {
	run(t, 2, func(t *testing.T, w *world) {
		c, due := w.ord[0].Client(), time.Now().Add(90*time.Second).UnixMilli()
		id := w.submit(w.ams[0], "ada", func(s *client.Submission) { s.DelayMS = 90_000 })
		if _, err := c.Cancel(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		rerun := w.redriveEverywhere(id, 1)
		w.drain(true)
		if w.redriveEverywhere(id, 0) != rerun {
			t.Error("a repeat got another rerun")
		}
		time.Sleep(time.Until(time.UnixMilli(due)) - time.Second)
		w.wantRuns(0)
		time.Sleep(10 * time.Second)
		w.wantRuns(1)
	})
}

func TestRepeatedFilterSelectsOnlyTheRerunsThatHaveFailed(t *testing.T) {
	run(t, 2, func(t *testing.T, w *world) {
		ids := w.submitEverywhere()
		w.finish(ids...)
		for _, step := range []struct {
			selects      job.Status
			status, want int
		}{{job.Completed, 404, len(ids)}, {job.Failed, 303, len(ids)}, {job.Completed, 200, 0}} {
			q := client.Query{Status: step.selects, Scope: client.ScopeFleet}
			w.target.Reply(nodetest.Status(step.status))
			got, _ := collect(t, w.ord[0].Client().RedriveMatching(t.Context(), q, client.HeaderChanges{}))
			if len(got) != step.want {
				t.Errorf("redrove %d jobs, want %d", len(got), step.want)
			}
			time.Sleep(15 * time.Second)
		}
	})
}
