package nodetest_test

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/cluster/valkey/valkeytest"
	"github.com/aquifer-fleet/aquifer/node"
)

// wsStreamOfS is the key of the session "s".
const wsStreamOfS = "aqueduct:ws:043a718774c572bd8a25adbeb1bfcd5c0256ae11cecf9f9c3f925d0e52beaf89"

// wsValkey is a real Valkey with nodes and a backend on the loopback interface, in real time.
type wsValkey struct {
	wsStage
	valkey *valkeytest.Server
}

func newWSValkey(t *testing.T, valkeyArgs ...string) wsValkey {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	transport := &http.Transport{DisableKeepAlives: true}
	return wsValkey{wsStage{newWSBackend(t, l, l.Addr().String()), transport}, valkeytest.Start(t, valkeyArgs...)}
}

// node starts a node and returns its URL and a function that stops it.
func (v wsValkey) node(settings ...string) (url string, stop func()) {
	v.t.Helper()
	cfg, _, err := node.FromEnv(append([]string{
		"AQUIFER_LISTEN=127.0.0.1:0", "DB_PATH=/db", "AQUIFER_VALKEY_URL=" + v.valkey.URL(), "AQUIFER_MEMORY_LIMIT_MB=0",
		"AQUIFER_SHUTDOWN_QUIESCE_MS=0", "AQUIFER_WS_DRAIN_GRACE_SECONDS=0", "AQUIFER_WS_SLOW_START_RPS=20", "AQUIFER_WS_STORE_RETRY_SECONDS=60",
	}, settings...), "node")
	if err != nil {
		v.t.Fatal(err)
	}
	n, err := node.New(cfg, node.Deps{FS: vfs.NewMem()})
	if err != nil {
		v.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(v.t.Context())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	select {
	case <-n.Ready():
	case err := <-done:
		v.t.Fatal(err)
	}
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			v.t.Error(err)
		}
	})
	v.t.Cleanup(stop)
	return "http://" + n.Addr().String(), stop
}

func TestWebSocketOnValkeyResumesAtAnotherNode(t *testing.T) {
	v := newWSValkey(t)
	a, stopA := v.node()
	b, _ := v.node()
	client, backend := v.open(a, "session_id=s")
	client.command("c1")
	client.command("c2")
	backend.expect("command c1", "command c2")
	backend.ack("c1")
	backend.event("e1")
	acked := client.expect("command_recorded c1", "command_recorded c2", "ack c1")
	client.expect("event e1")
	stopA()
	client = v.dial(b, wsResume("s", acked))
	client.expect("replaying", "event e1", "replay_complete")
	client.command("c1")
	client.command("c3")
	v.accept().expect("command c3")
}

func TestWebSocketOnValkeyFollowsAnotherNodeAcrossARestartOfValkey(t *testing.T) {
	v := newWSValkey(t, "--appendonly", "yes", "--appendfsync", "always")
	a, _ := v.node()
	b, _ := v.node("AQUIFER_WS_READ_BATCH=7")
	first, backend := v.open(a, "session_id=s")
	wsFlood(backend, 1500, 200)
	wsExpectEvents(first, 0, 300)
	second := v.dial(b, "session_id=s")
	wsExpectEvents(second, 0, 10)
	v.valkey.Kill()
	v.valkey.Restart()
	wsExpectEvents(second, 10, 1500)
	wsExpectEvents(first, 300, 1500)
	v.accept().event("from b")
	first.expect("event from b")
}

func TestWebSocketOnValkeyFollowsWithoutLossOrDuplicate(t *testing.T) {
	v := newWSValkey(t)
	a, _ := v.node()
	b, _ := v.node()
	first, backend := v.open(a, "session_id=s")
	wsFollowDuringTraffic(v.wsStage, first, backend, b)
}

func TestWebSocketOnValkeyReportsATrimAfterARestart(t *testing.T) {
	v := newWSValkey(t)
	a, stop := v.node("AQUIFER_WS_STREAM_MAX_EVENTS=10")
	client, backend := v.open(a, "session_id=s")
	first, last := wsRelayEvents(client, backend, 500)
	stop()
	a, _ = v.node("AQUIFER_WS_STREAM_MAX_EVENTS=10")
	wsExpectTrimmed(v.wsStage, a, first, last)
}

func TestWebSocketOnValkeyNeverReusesNumbersAfterAFlush(t *testing.T) {
	v := newWSValkey(t)
	a, _ := v.node()
	client, backend := v.open(a, "session_id=s")
	old, _ := wsRelayEvents(client, backend, 3)
	v.valkey.Do("FLUSHALL")
	if renewed, _ := wsRelayEvents(client, backend, 5); renewed.StreamID.Seq != 1 || renewed.StreamID.Epoch <= old.StreamID.Epoch {
		t.Errorf("after the flush %v became %v", old.StreamID, renewed.StreamID)
	}
	v.rejected(a, wsResume("s", old), 409, "replay_gap")
}

func TestWebSocketOnValkeyWaitsForANewPrimary(t *testing.T) {
	v := newWSValkey(t)
	a, _ := v.node()
	client, backend := v.open(a, "session_id=s")
	v.valkey.Do("REPLICAOF", "127.0.0.1", strconv.Itoa(valkeytest.FreePort(t)))
	backend.event("e1")
	valkeytest.Until(t, func() error {
		if stats, _ := v.valkey.Do("INFO", "errorstats").ToString(); !strings.Contains(stats, "READONLY") {
			return errors.New("no append was refused")
		}
		return nil
	})
	if len(client.inbox) > 0 {
		t.Fatalf("%q was relayed unrecorded", wsBrief(<-client.inbox))
	}
	v.valkey.Do("REPLICAOF", "NO", "ONE")
	backend.event("e2")
	client.expect("event e1", "event e2")
	v.dial(a, "session_id=s").expect("replaying", "event e1", "event e2", "replay_complete")
}

func TestWebSocketOnValkeyFailsClosed(t *testing.T) {
	v := newWSValkey(t)
	impatient, _ := v.node("AQUIFER_WS_STORE_RETRY_SECONDS=3")
	broken, brokenBackend := v.open(impatient, "session_id=s")
	other, otherBackend := v.open(impatient, "session_id=other")
	v.valkey.Do("SET", wsStreamOfS, "not a stream")
	brokenBackend.event("unrecorded")
	wsRelayEvents(other, otherBackend, 3)
	broken.expectClose(1013)
	v.rejected(impatient, "session_id=s", 503, "store is unavailable")

	v.valkey.Kill()
	other.command("unrecorded")
	if reason := other.expectClose(1013); !strings.Contains(reason, "store_unavailable") {
		t.Errorf("the reason is %s", reason)
	}
	otherBackend.expectClose(1001)
	if h := v.rejected(impatient, "session_id=new", 503, "store is unavailable").header; h.Get("Retry-After") != "1" {
		t.Errorf("the header is %v", h)
	}
}

func TestWebSocketOnValkeyKeepsWhatASlowReaderHasMissed(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for the write timeout of 10 s")
	}
	v := newWSValkey(t)
	a, _ := v.node()
	sleeper, _ := v.try(a, "session_id=s")
	backend := v.accept()
	<-wsFlood(backend, 400, 64<<10) // 25 MiB, more than the sockets buffer
	backend.expectClose(1001)
	last, received := wsExpectSlowClose(sleeper)
	recorded, _ := v.valkey.Do("XLEN", wsStreamOfS).AsInt64()
	if received >= int(recorded) {
		t.Fatalf("%d events were recorded and %d delivered", recorded, received)
	}
	wsExpectEvents(v.dial(a, wsResume("s", last)), received, int(recorded))
}

func TestWebSocketOnValkeyQuietSessionKeepsItsTranscript(t *testing.T) {
	v := newWSValkey(t)
	a, _ := v.node("AQUIFER_WS_STREAM_TTL_SECONDS=4")
	client, backend := v.open(a, "session_id=s")
	backend.event("old")
	old := client.expect("event old")
	time.Sleep(4500 * time.Millisecond) // Valkey's own timer runs out
	v.dial(a, wsResume("s", old)).expect("replaying", "replay_complete")
}
