// Package backends_test checks whole nodes whose backends serve badly, or are replaced by a reload.
package backends_test

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// siteFile returns a YAML file whose route has the given further keys.
func siteFile(keys string) string {
	return `routes: {site: {listen: ":8088", anonymous: true, api: http, trusted_proxies: [0.0.0.0/1, 128.0.0.0/2], ` + keys + `}}`
}

func newFile(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "file")
	write(t, path, text)
	return path
}

// startRegion starts the only node of a region.
func startRegion(t *testing.T, f *nodetest.Fleet, name, file string, environ ...string) *nodetest.Node {
	cfg, _, err := node.FromEnv(append([]string{
		"DB_PATH=/data/aquifer.db", "CONFIG_PATH=" + file, "AQUIFER_NODE_ID=" + name, "AQUIFER_LISTEN=:80",
		"AQUIFER_TRUSTED_NETWORKS=0.0.0.0/0",
		"AQUIFER_PEBBLE_CACHE_MB=8", "AQUIFER_MEMORY_LIMIT_MB=0", "AQUIFER_PEER_SECRET=the secret of this fleet",
		"AQUIFER_REGION=" + name, "AQUIFER_REGIONS=ord=http://ord.test,iad=http://iad.test,ams=http://ams.test",
	}, environ...), name)
	if err != nil {
		t.Fatal(err)
	}
	return f.Node(name, func(c *node.Config) { *c = cfg })
}

// send returns the status and the body of a response, or 0 and the error.
func send(through http.RoundTripper, method, url string, header http.Header) (int, string) {
	r, _ := http.NewRequest(method, url, http.NoBody)
	r.Header = header
	resp, err := (&http.Client{Transport: through, Timeout: time.Minute}).Do(r)
	if err != nil {
		return 0, err.Error()
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	return resp.StatusCode, string(body)
}
