package console_test

import (
	"bytes"
	"compress/gzip"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/browser"
	"github.com/chromedp/chromedp"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// startOwnTarget serves a target. It returns its URL, and the setting that gives it the route own.
func startOwnTarget(t *testing.T, serve http.HandlerFunc) (url, setting string) {
	t.Helper()
	target := httptest.NewServer(serve)
	t.Cleanup(target.Close)
	file := filepath.Join(t.TempDir(), "limits.yaml")
	config := fmt.Sprintf("defaults: {rps: 1000, max_concurrent: 8}\nroutes: {own: {url: %q}}", target.URL)
	check(t, os.WriteFile(file, []byte(config), 0o600))
	return target.URL, "CONFIG_PATH=" + file
}

// downloadResult presses Download on a job's page, and returns the file whose name is the job's ID and suffix.
func (p page) downloadResult(id, suffix string) (content []byte) {
	p.t.Helper()
	dir := p.t.TempDir()
	behavior := browser.SetDownloadBehaviorParams{Behavior: "allow", DownloadPath: dir}
	_, err := chromedp.Call(p.ctx, browser.SetDownloadBehavior, behavior)
	check(p.t, err)
	p.visit("#/jobs/" + id)
	p.see(id)
	p.press("[data-key=Response] header button")
	p.see("Saved " + id + suffix + ".")
	eventually(p.t, func() (err error) {
		content, err = os.ReadFile(filepath.Join(dir, id+suffix))
		if err == nil && len(content) == 0 {
			err = io.ErrUnexpectedEOF // the browser has only reserved the name
		}
		return err
	})
	return content
}

func TestLargeResultsAreSavedWholeFromAnotherRegion(t *testing.T) {
	t.Parallel()
	pdf, text := make([]byte, 2<<20), []byte(strings.Repeat(`{"row": "é"}`, 200_000))
	_, _ = rand.Read(pdf)
	var zipped bytes.Buffer
	zipper := gzip.NewWriter(&zipped)
	_, _ = zipper.Write(text)
	check(t, zipper.Close())
	url, config := startOwnTarget(t, func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/moved":
			http.Redirect(w, r, "/report?key_id=hunter2", http.StatusSeeOther)
		case "/report":
			w.Header().Set("Content-Type", "application/pdf")
			_, _ = w.Write(pdf)
		case "/v1/chat/completions":
			w.Header().Set("Content-Type", "text/event-stream")
			for range 3000 { // more than a job keeps of a call
				fmt.Fprint(w, `data: {"choices": [{"delta": {"content": "word"}}]}`+"\n\n")
				_ = http.NewResponseController(w).Flush()
			}
			fmt.Fprint(w, "data: [DONE]\n\n")
		default:
			w.Header().Set("Content-Type", "application/json")
			w.Header().Set("Content-Encoding", "gzip")
			_, _ = w.Write(zipped.Bytes())
		}
	})
	ord, ams := startRegions(t, config, "AQUIFER_FOLLOW_REDIRECTS=1", "AQUIFER_USER_TOKENS=ada=example-user-token")
	receipt, err := ams[0].client.Submit(t.Context(), client.Submission{
		UserID: "ada", IdempotentKey: "report", Method: http.MethodGet, URL: url + "/moved",
	})
	check(t, err)
	report := receipt.JobID
	rows := ams[0].submit(1, client.Submission{
		UserID: "ada", URL: url + "/rows", Headers: map[string]string{"Accept-Encoding": "gzip"},
	})
	call := func(n *testNode, path, body, idempotencyKey string) (id, carrier string) {
		req, err := http.NewRequest(http.MethodPost, n.url+"/via/own"+path, strings.NewReader(body))
		check(t, err)
		req.Header.Set("X-Aqueduct-Token", "example-user-token")
		req.Header.Set("Authorization", "Bearer of the provider")
		if idempotencyKey != "" {
			req.Header.Set("Idempotency-Key", idempotencyKey)
		}
		resp, err := http.DefaultClient.Do(req)
		check(t, err)
		defer resp.Body.Close()
		_, _ = io.Copy(io.Discard, resp.Body)
		return resp.Header.Get("X-Aqueduct-Job-Id"), resp.Header.Get("X-Aquifer-Cluster-Carrier")
	}
	keptCall, _ := call(ams[0], "/rows", "", "kept")
	cutCall, _ := call(ams[0], "/report", "", "")
	ord[0].awaitCount(client.Query{Status: job.Completed}, 4)

	p := openConsole(ord[0], "#/jobs")
	p.see("Enter a token")
	p.keys("example-user-token\r")
	p.see("No job matches in this region")
	p.inspect("pdf-result", "#/jobs/"+report, "The body is not text", "/report?key_id=••••••")
	if strings.Contains(p.text(), "hunter2") {
		t.Errorf("the page shows a secret of the final URL:\n%s", p.text())
	}
	const largest = `Math.max(...performance.getEntriesByType("resource").map((entry) => entry.decodedBodySize))`
	if size := evaluate[int](p, largest); size > 128<<10 {
		t.Errorf("the page has loaded %d bytes to show a job", size)
	}
	for _, c := range []struct {
		id, suffix string
		want       []byte
	}{
		{report, ".pdf", pdf},
		{rows, ".json", text},
		{keptCall, ".json.gz", zipped.Bytes()}, // only the call's API key or an admin token gets it decoded
		{cutCall, ".partial.pdf", pdf[:64<<10]},
	} {
		if got := p.downloadResult(c.id, c.suffix); !bytes.Equal(got, c.want) {
			t.Errorf("%s has %d bytes that are not the %d of the response", c.suffix, len(got), len(c.want))
		}
	}
	p.see("the node has kept only the start")

	evaluate[bool](p, `!(window.fetch = ((send) => (url, options) =>
		String(url).endsWith("/response") ? Promise.reject(new TypeError()) : send(url, options))(fetch))`)
	p.press("[data-key=Response] header button")
	p.see("Download failed: the node did not respond")

	var stream, carrier string
	for _, n := range ams { // the node that does not own the route carries the stream
		if id, by := call(n, "/v1/chat/completions", `{"model": "large", "stream": true}`, ""); by != "" {
			stream, carrier = id, by
		}
	}
	p.visit("#/jobs/" + stream)
	p.see(carrier + " carried this stream")

	p.visit("#/jobs?user_id=bob")
	p.see("This token cannot list that user's jobs")
}
