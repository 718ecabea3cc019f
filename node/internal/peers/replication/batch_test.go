package replication_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
)

func TestBatchIsFoundBeforeItsTakeover(t *testing.T) {
	w := newWorld(t)
	config := filepath.Join(t.TempDir(), "config.yaml")
	if err := os.WriteFile(config, fmt.Appendf(nil, "routes: {api: {url: %q, batches: local}}", w.target.URL), 0o600); err != nil {
		t.Fatal(err)
	}
	start := func(id string) (*member, string) {
		address := fmt.Sprintf("127.0.0.1:%d", valkeytest.FreePort(t))
		m := w.start(id, "CONFIG_PATH="+config, "AQUIFER_LISTEN="+address)
		m.awaitState("ok")
		return m, "http://" + address + "/via/api/v1"
	}
	call := func(method, url, contentType, body string, want int) (id string) {
		t.Helper()
		req := harness.Request{Method: method, URL: url, Header: http.Header{"Content-Type": {contentType}}, Body: []byte(body)}
		resp, err := req.Send(t.Context(), http.DefaultClient, time.Minute)
		var object struct{ ID string }
		if err != nil || resp.Status != want || json.Unmarshal(resp.Body, &object) != nil {
			t.Fatalf("%s %s: got %d %s, %v; want %d", method, url, resp.Status, resp.Body, err, want)
		}
		return object.ID
	}
	a, atA := start("a")
	_, atB := start("b")
	a.pause()
	const form = "--x\r\nContent-Disposition: form-data; name=purpose\r\n\r\nbatch\r\n" +
		"--x\r\nContent-Disposition: form-data; name=file; filename=f\r\n\r\n" +
		`{"custom_id": "1", "method": "POST", "url": "/v1/chat/completions", "body": {}}` + "\r\n--x--\r\n"
	file := call("POST", atA+"/files", "multipart/form-data; boundary=x", form, http.StatusOK)
	spec := fmt.Sprintf(`{"input_file_id": %q, "endpoint": "/v1/chat/completions", "completion_window": "24h"}`, file)
	batch := call("POST", atA+"/batches", "application/json", spec, http.StatusOK)
	call("DELETE", atA+"/files/"+file, "", "", http.StatusOK)
	a.awaitCopied()
	a.die()

	call("GET", atB+"/batches/"+batch, "", "", http.StatusOK)
	call("POST", atB+"/batches/"+batch+"/cancel", "", "", http.StatusServiceUnavailable)
	call("GET", atB+"/files/"+file, "", "", http.StatusNotFound)
}
