package regions_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func withRoutes(c *node.Config) {
	c.Routes = map[string]node.Route{"api": {URL: "http://api.test", LocalBatches: true}, c.Regions.Self: {URL: "http://api.test"}}
}

// call sends a GET, or a POST if there is a body, and returns the response body. header alternates names and values.
func (w *world) call(n *nodetest.Node, path, body string, header ...string) []byte {
	w.t.Helper()
	r, _ := http.NewRequestWithContext(w.t.Context(), http.MethodGet, n.URL()+path, strings.NewReader(body))
	if body != "" {
		r.Method = http.MethodPost
	}
	for ; len(header) > 0; header = header[2:] {
		r.Header.Set(header[0], header[1])
	}
	resp, err := w.Transport("caller.test").RoundTrip(r)
	if err != nil {
		w.t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode/100 != 2 {
		w.t.Fatalf("%s: %d %s, %v", path, resp.StatusCode, text, err)
	}
	return text
}

func (w *world) batchAPI(n *nodetest.Node, path, body, contentType string) (b batchwire.Batch) {
	if err := json.Unmarshal(w.call(n, "/via/api/v1"+path, body, "Content-Type", contentType), &b); err != nil {
		w.t.Fatal(err)
	}
	return b
}

func TestRunningBatchLeavesADrainedRegionAndRepeatsNoLine(t *testing.T) {
	eachSize(t, func(t *testing.T, w *world) {
		const lines, part = 40, "--x\r\nContent-Disposition: form-data; name="
		var form strings.Builder
		form.WriteString(part + "purpose\r\n\r\nbatch\r\n" + part + "file; filename=in.jsonl\r\n\r\n")
		for i := range lines {
			fmt.Fprintf(&form, `{"custom_id":"%d","method":"POST","url":"/v1/chat/completions","body":{"model":"m"}}`+"\n", i)
		}
		file := w.batchAPI(w.ams[0], "/files", form.String()+"\r\n--x--\r\n", "multipart/form-data; boundary=x")
		creation := `{"input_file_id":"` + file.ID + `","endpoint":"/v1/chat/completions","completion_window":"24h"}`
		b := w.batchAPI(w.ams[0], "/batches", creation, "application/json")
		time.Sleep(2 * time.Second)
		if w.retire(); len(w.ran()) == lines {
			t.Error("the drain has waited for the whole batch")
		}
		time.Sleep(time.Minute)
		if b = w.batchAPI(w.iad[0], "/batches/"+b.ID, "", ""); b.Status != batchwire.Completed {
			t.Fatalf("the batch is %+v", b)
		}
		if got := strings.Count(string(w.call(w.iad[0], "/via/api/v1/files/"+*b.OutputFileID+"/content", "")), "\n"); got != lines {
			t.Errorf("the output has %d lines", got)
		}
		w.wantRuns(lines)
	}, withRoutes)
}

func TestCallsOfARouteThatTheNewRegionLacksFinishWhereTheyAre(t *testing.T) {
	run(t, 1, func(t *testing.T, w *world) {
		for range 10 {
			w.call(w.ams[0], "/via/ams/", "local", "Prefer", "respond-async")
			w.call(w.ams[0], "/via/api/", "shared", "Prefer", "respond-async")
		}
		w.Until(4*time.Second, "only that route's calls are left", func() bool {
			move, _ := w.ord[0].Client().DrainRegion(t.Context(), "ams", true)
			return move.Left <= 10 && strings.Contains(fmt.Sprint(move.Obstacles), "iad lacks the route ams")
		})
		time.Sleep(20 * time.Second)
		w.retire()
		w.wantRuns(20)
	}, withRoutes)
}

func TestEventStreamFollowsItsJobToAnotherRegion(t *testing.T) {
	eachSize(t, func(t *testing.T, w *world) {
		id := w.submit(w.ams[0], "job", delayed)
		w.call(w.ord[0], "/regions/ams/drain", "{}", "Content-Type", "application/json")
		if events := string(w.call(w.ams[0], "/jobs/"+id+"/stream", "")); !strings.Contains(events, "event: completed") {
			t.Errorf("got %s", events)
		}
	})
}

func TestAsyncCallThatIsResubmittedAfterADrainRunsOnce(t *testing.T) {
	run(t, 1, func(_ *testing.T, w *world) {
		w.call(w.ams[0], "/via/api/", "call", "Prefer", "respond-async", "Idempotency-Key", "key")
		w.retire()
		w.call(w.ord[0], "/via/api/", "call", "Prefer", "respond-async", "Idempotency-Key", "key")
		time.Sleep(5 * time.Second)
		w.wantRuns(1)
	}, withRoutes)
}
