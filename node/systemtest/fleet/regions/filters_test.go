package regions_test

import (
	"encoding/json"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

type filterResponse struct {
	JobID     string `json:"job_id"`
	Cancelled []string
	Absent    []string `json:"absent_nodes"`
	Cursor    string   `json:"next_cursor"`
	Skipped   []struct {
		ID string `json:"node_id"`
	} `json:"skipped_nodes"`
}

func (w *world) askAMS(method, path string, status int) (got filterResponse) {
	w.t.Helper()
	req, _ := http.NewRequest(method, w.ams[0].URL()+path, http.NoBody)
	resp, err := w.Transport("operator.test").RoundTrip(req)
	if err != nil {
		w.t.Fatal(err)
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(resp.Body).Decode(&got); err != nil || resp.StatusCode != status {
		w.t.Fatalf("%s: got status %d, %v; want %d", path, resp.StatusCode, err, status)
	}
	return got
}

func TestFilterFollowsOnlyTheJobsThatHaveLeftItsRegion(t *testing.T) {
	eachSize(t, func(t *testing.T, w *world) {
		later := func(s *client.Submission) { s.DelayMS = 120_000 }
		moved, others := w.submitSome(w.ams[0], later), w.submitSome(w.iad[0], later)
		w.drain(false)
		time.Sleep(70 * time.Second)
		var cancelled []string
		for page := (filterResponse{}); ; {
			page = w.askAMS("POST", "/jobs/cancel?all=true&limit=3&cursor="+page.Cursor, 200)
			if cancelled = append(cancelled, page.Cancelled...); page.Cursor == "" || page.Skipped != nil {
				break
			}
		}
		slices.Sort(moved)
		if slices.Sort(cancelled); !slices.Equal(cancelled, moved) {
			t.Errorf("cancelled %v, want %v", cancelled, moved)
		}
		w.finish(others...)
		w.wantRuns(len(others))
	})
}

func TestResultFollowsAJobOrNamesItsRegion(t *testing.T) {
	eachSize(t, func(t *testing.T, w *world) {
		const path = "/results?user_id=moved&idempotent_key=moved"
		w.cutFromTarget(w.ams...)
		id := w.submit(w.ams[0], "moved")
		w.finish(id, w.submit(w.iad[0], "other"))
		if got := w.askAMS("GET", path, 200); got.JobID != id {
			t.Errorf("got %+v", got)
		}
		w.askAMS("GET", "/results?user_id=other&idempotent_key=other", 404)
		for _, n := range slices.Concat(w.iad, w.ord) {
			n.Kill(nodetest.ProcessDeath)
		}
		if got := w.askAMS("GET", path, 404); !slices.Equal(got.Absent, []string{"region iad"}) {
			t.Errorf("got %+v", got)
		}
		if got := w.askAMS("POST", "/jobs/cancel?all=true", 200); len(got.Skipped) != 1 || got.Skipped[0].ID != "region iad" {
			t.Errorf("got %+v", got)
		}
	}, failsOver)
}
