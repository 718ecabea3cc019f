package loopback_test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/metrictest"
	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
)

// A node that loses Valkey and its peer together cannot keep its lease.
func TestSiteOutlastsValkeyAndAPeer(t *testing.T) {
	t.Parallel()
	w := newValkeyFixture(t)
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		<-time.After(50 * time.Millisecond) // so that some pages wait for a slot
		io.WriteString(w, `{"page":1}`)
	}))
	defer site.Close()
	config := filepath.Join(t.TempDir(), "aquifer.yaml")
	if err := os.WriteFile(config, fmt.Appendf(nil, "routes: {site: {urls: [%q], api: http, max_concurrent: 12}}", site.URL), 0o600); err != nil {
		t.Fatal(err)
	}
	start := func(name, listen, advertised string) *testNode {
		return w.node(name, "CONFIG_PATH="+config, "AQUIFER_LISTEN="+listen, "AQUIFER_CLUSTER_ENABLED=true", "AQUIFER_CLUSTER_PROVIDER=valkey",
			"AQUIFER_CLUSTER_SELF_ID="+name, "AQUIFER_CLUSTER_SELF_ADDR=http://"+advertised, "AQUIFER_CLUSTER_HEARTBEAT_SECONDS=1",
			"AQUIFER_CLUSTER_INSTANCE_TTL_SECONDS=3", "AQUIFER_REMOTE_IDEMPOTENCY_ENABLED=false", "AQUIFER_REMOTE_RESULT_ENABLED=false",
			"AQUIFER_SHUTDOWN_TIMEOUT_SECONDS=2")
	}
	silent, err := net.Listen("tcp", "127.0.0.1:0") // accepts no connection, like a machine that has vanished
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	at := fmt.Sprint("127.0.0.1:", valkeytest.FreePort(t))
	a := start("a", at, at)
	start("b", "127.0.0.1:0", silent.Addr().String())
	get := func(path string) func() string {
		return func() string { return a.do(http.MethodGet, path, "").body }
	}
	sharers := func() string { return fmt.Sprint(metrictest.Value(t, a.registry, "aquifer_cluster_sharers")) }
	until(t, "2", sharers)
	w.Kill()
	for _, restart := range []bool{false, true} {
		if restart {
			a.stop()
			a.start()
		}
		until(t, "valkey has not responded", get("/ready"))
		until(t, `"status":"ready"`, get("/ready?for=sites"))
		until(t, "2", sharers)
		var pages sync.WaitGroup
		for range 20 {
			pages.Go(func() {
				if got := a.do(http.MethodGet, "/via/site/page", ""); got.code != http.StatusOK {
					t.Errorf("a page got %d %s", got.code, got.body)
				}
			})
		}
		pages.Wait()
		if got := w.submit(a, "key", "/"); got.code != http.StatusServiceUnavailable {
			t.Errorf("a job got %d %s", got.code, got.body)
		}
	}
}
