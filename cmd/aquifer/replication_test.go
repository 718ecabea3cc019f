package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
	"github.com/aquifer-fleet/aquifer/node/client"
)

func TestReplicatedJobsSurviveKillAndADeletedDisk(t *testing.T) {
	t.Parallel()
	const jobs = 50
	var delivered sync.Map
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { delivered.Store(r.URL.Path, nil) }))
	defer receiver.Close()
	target := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer target.Close()
	dir := t.TempDir()
	n := newRestartableNode(t, dir, "defaults: {rps: 1000}\nwebhooks: {rps: 1000}\n",
		"AQUIFER_REPLICATION=valkey", "AQUIFER_REPLICATION_KEYS="+strings.Repeat("k", 32), "AQUIFER_VALKEY_URL="+valkeytest.Start(t).URL(), "AQUIFER_SHUTDOWN_QUIESCE_MS=0")
	n.begin("AQUIFER_NODE_ID=a")
	c := n.client()
	if _, err := c.PauseTarget(t.Context(), target.Listener.Addr().String()); err != nil {
		t.Fatal(err)
	}
	for i := range jobs {
		if _, err := c.Submit(t.Context(), client.Submission{
			UserID: "ada", IdempotentKey: fmt.Sprint(i), Method: "POST", URL: target.URL, WebhookURL: fmt.Sprint(receiver.URL, "/", i),
			WithDurability: "replicated",
		}); err != nil {
			t.Fatal(err)
		}
	}
	n.kill()
	if err := os.RemoveAll(filepath.Join(dir, "store")); err != nil { // the pause goes with it
		t.Fatal(err)
	}
	n.begin("AQUIFER_NODE_ID=a")
	for i := range jobs {
		eventually(t, patience, n.log, func() bool { _, ok := delivered.Load(fmt.Sprint("/", i)); return ok })
	}
	n.stop()
}
