package nodetest_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/batchwire"
	"github.com/aquifer-fleet/aquifer/node"
)

const formType = "multipart/form-data; boundary=BOUNDARY"

// localBatches adds the route "api" with batches: local, and the route "plain" without it.
func localBatches(c *node.Config) {
	c.Routes = map[string]node.Route{
		"api": {URL: "http://target.test", LocalBatches: true, MaxBodyBytes: 1 << 20}, "plain": {URL: "http://target.test"},
	}
}

// formOf returns a form of the type formType. fields holds names and values in turn.
func formOf(fields ...string) (form string) {
	for pair := range slices.Chunk(fields, 2) {
		filename := ""
		if pair[0] == "file" {
			filename = `; filename="in.jsonl"`
		}
		form += fmt.Sprintf("--BOUNDARY\r\nContent-Disposition: form-data; name=%q%s\r\n\r\n%s\r\n", pair[0], filename, pair[1])
	}
	return form + "--BOUNDARY--\r\n"
}

// promptLines returns an input file with a line for each custom ID.
func promptLines(ids ...string) (lines string) {
	for _, id := range ids {
		lines += fmt.Sprintf(`{"custom_id": %q, "method": "POST", "url": "/v1/chat/completions", "body": {"model": "m", "say": %[1]q}}`+"\n", id)
	}
	return lines
}

// batchCaller calls the Files and Batches API under base, with headers that hold names and values in turn.
type batchCaller struct {
	*stage
	base    string
	headers []string
}

func (s *stage) batchCaller(base string, headers ...string) batchCaller {
	return batchCaller{s, base, headers}
}

// do sends a request such as "GET /files".
func (c batchCaller) do(line, body string, headers ...string) *viaCall {
	method, path, _ := strings.Cut(line, " ")
	return c.startViaRequest(method, c.base+path, body, slices.Concat(c.headers, headers)...).wait()
}

func (c batchCaller) upload(fields ...string) *viaCall {
	return c.do("POST /files", formOf(fields...), "Content-Type", formType)
}

func (c batchCaller) file(content string) string {
	c.t.Helper()
	return okJSON[batchwire.File](c.t, c.upload("purpose", "batch", "file", content)).ID
}

// creationOf returns the body that creates a batch. more has further fields, each after a comma.
func creationOf(fileID, more string) string {
	return fmt.Sprintf(`{"input_file_id": %q, "endpoint": "/v1/chat/completions", "completion_window": "24h"%s}`, fileID, more)
}

func (c batchCaller) create(fileID string, headers ...string) batchwire.Batch {
	c.t.Helper()
	return okJSON[batchwire.Batch](c.t, c.do("POST /batches", creationOf(fileID, ""), headers...))
}

func (c batchCaller) await(id string) (b batchwire.Batch) {
	c.t.Helper()
	c.Until(time.Minute, "the end of the batch", func() bool {
		time.Sleep(time.Second)
		b = okJSON[batchwire.Batch](c.t, c.do("GET /batches/"+id, ""))
		return b.Ended()
	})
	return b
}

// list returns the IDs on a page, and whether more follow.
func (c batchCaller) list(path string) (ids []string, more bool) {
	c.t.Helper()
	page := okJSON[struct {
		Data    []struct{ ID string }
		HasMore bool `json:"has_more"`
	}](c.t, c.do("GET "+path, ""))
	for _, object := range page.Data {
		ids = append(ids, object.ID)
	}
	return ids, page.HasMore
}

func okJSON[T any](t *testing.T, c *viaCall) (v T) {
	t.Helper()
	if err := json.Unmarshal([]byte(c.wait().body), &v); err != nil || c.status != http.StatusOK {
		t.Fatalf("got %d %.300s, errors %v and %v", c.status, c.body, c.err, err)
	}
	return v
}
