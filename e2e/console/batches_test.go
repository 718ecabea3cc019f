package console_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/browser"
	"github.com/chromedp/chromedp"
)

// startBatch creates a batch of count lines on a route, and returns its ID. The lines of a batch with the method GET are invalid.
func (n *testNode) startBatch(route, method string, count int) string {
	n.t.Helper()
	return n.startBatchAt(route, method, "/v1/embeddings", count)
}

func (n *testNode) startBatchAt(route, method, path string, count int) string {
	n.t.Helper()
	post := func(collection, contentType, body string) string {
		resp, err := http.Post(n.url+"/via/"+route+"/v1/_aquifer/"+collection, contentType, strings.NewReader(body))
		check(n.t, err)
		defer resp.Body.Close()
		var created struct{ ID string }
		check(n.t, json.NewDecoder(resp.Body).Decode(&created))
		return created.ID
	}
	var lines strings.Builder
	for i := range count {
		fmt.Fprintf(&lines, `{"custom_id": "line-%d", "method": %q, "url": %q, "body": {"model": %q}}`+"\n", i, method, path, markup)
	}
	const part = "--b\r\nContent-Disposition: form-data; name=%s\r\n\r\n%s\r\n"
	file := post("files", "multipart/form-data; boundary=b", fmt.Sprintf(part+part+"--b--\r\n", "purpose", "batch", "file", lines.String()))
	return post("batches", "application/json", `{"input_file_id": "`+file+`", "endpoint": "`+path+`", "completion_window": "24h"}`)
}

func TestBatchesCanBeCancelledDownloadedAndDeleted(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	p := openConsole(n, "")
	p.inspect("no-batches", "#/batches", "No batches yet")
	n.startBatch("llm", http.MethodGet, 1)
	done, running := n.startBatch("llm", http.MethodPost, 3), n.startBatch("llm", http.MethodPost, 3000)
	p.inspect("batches", "#/batches", "3 of 3", "of 3,000", "left", "Line 1: method must be POST", markup)

	p.press(`[aria-label="Cancel ` + running + `"]`)
	p.press("dialog .danger")
	p.see("The batch sends no more lines")
	n.expect(http.MethodGet, "/batches/"+running, `"status":"cancel`)

	dir := t.TempDir()
	_, err := chromedp.Call(p.ctx, browser.SetDownloadBehavior, browser.SetDownloadBehaviorParams{Behavior: "allow", DownloadPath: dir})
	check(t, err)
	p.press(`[aria-label="Download ` + done + `"]`)
	_, want := n.call(http.MethodGet, "/batches/"+done+"/results")
	var got []byte
	for end := time.Now().Add(patience); len(got) == 0 && time.Now().Before(end); {
		p.waitFor("await new Promise(requestAnimationFrame)")
		got, _ = os.ReadFile(filepath.Join(dir, done+".jsonl")) // the browser renames the file once it is whole
	}
	if strings.Count(want, "\n") != 3 || string(got) != want {
		t.Errorf("the browser has saved %q, want %q", got, want)
	}

	p.press(`[aria-label="Delete ` + done + `"]`)
	p.press("dialog .danger")
	p.see("The batch is deleted")
	n.expect(http.MethodGet, "/batches/"+done, `"error"`)
}
