package websockets_test

import (
	"errors"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// wsStreamOfS is the key of the session "s".
const wsStreamOfS = "aqueduct:ws:043a718774c572bd8a25adbeb1bfcd5c0256ae11cecf9f9c3f925d0e52beaf89"

func TestWebSocketOnValkeyResumesAtAnotherNode(t *testing.T) {
	v := fixture.NewWSValkey(t)
	a, stopA := v.Node()
	b, _ := v.Node()
	client, backend := v.Open(a, "session_id=s")
	client.Command("c1")
	client.Command("c2")
	backend.Expect("command c1", "command c2")
	backend.Ack("c1")
	backend.Event("e1")
	acked := client.Expect("command_recorded c1", "command_recorded c2", "ack c1")
	client.Expect("event e1")
	stopA()
	client = v.Dial(b, wsResume("s", acked))
	client.Expect("replaying", "event e1", "replay_complete")
	client.Command("c1")
	client.Command("c3")
	v.Accept().Expect("command c3")
}

func TestWebSocketOnValkeyFollowsAnotherNodeAcrossARestartOfValkey(t *testing.T) {
	v := fixture.NewWSValkey(t, "--appendonly", "yes", "--appendfsync", "always")
	a, _ := v.Node()
	b, _ := v.Node("AQUIFER_WS_READ_BATCH=7")
	first, backend := v.Open(a, "session_id=s")
	wsFlood(backend, 1500, 200)
	wsExpectEvents(first, 0, 300)
	second := v.Dial(b, "session_id=s")
	wsExpectEvents(second, 0, 10)
	v.Valkey.Kill()
	v.Valkey.Restart()
	wsExpectEvents(second, 10, 1500)
	wsExpectEvents(first, 300, 1500)
	v.Accept().Event("from b")
	first.Expect("event from b")
}

func TestWebSocketOnValkeyFollowsWithoutLossOrDuplicate(t *testing.T) {
	v := fixture.NewWSValkey(t)
	a, _ := v.Node()
	b, _ := v.Node()
	first, backend := v.Open(a, "session_id=s")
	wsFollowDuringTraffic(v.WSStage, first, backend, b)
}

func TestWebSocketOnValkeyReportsATrimAfterARestart(t *testing.T) {
	v := fixture.NewWSValkey(t)
	a, stop := v.Node("AQUIFER_WS_STREAM_MAX_EVENTS=10")
	client, backend := v.Open(a, "session_id=s")
	first, last := wsRelayEvents(client, backend, 500)
	stop()
	a, _ = v.Node("AQUIFER_WS_STREAM_MAX_EVENTS=10")
	wsExpectTrimmed(v.WSStage, a, first, last)
}

func TestWebSocketOnValkeyNeverReusesNumbersAfterAFlush(t *testing.T) {
	v := fixture.NewWSValkey(t)
	a, _ := v.Node()
	client, backend := v.Open(a, "session_id=s")
	old, _ := wsRelayEvents(client, backend, 3)
	v.Valkey.Do("FLUSHALL")
	if renewed, _ := wsRelayEvents(client, backend, 5); renewed.StreamID.Seq != 1 || renewed.StreamID.Epoch <= old.StreamID.Epoch {
		t.Errorf("after the flush %v became %v", old.StreamID, renewed.StreamID)
	}
	v.Rejected(a, wsResume("s", old), 409, "replay_gap")
}

func TestWebSocketOnValkeyWaitsForANewPrimary(t *testing.T) {
	v := fixture.NewWSValkey(t)
	a, _ := v.Node()
	client, backend := v.Open(a, "session_id=s")
	v.Valkey.Do("REPLICAOF", "127.0.0.1", strconv.Itoa(valkeytest.FreePort(t)))
	backend.Event("e1")
	valkeytest.Until(t, func() error {
		if stats, _ := v.Valkey.Do("INFO", "errorstats").ToString(); !strings.Contains(stats, "READONLY") {
			return errors.New("no append was refused")
		}
		return nil
	})
	if len(client.Inbox) > 0 {
		t.Fatalf("%q was relayed unrecorded", fixture.WSBrief(<-client.Inbox))
	}
	v.Valkey.Do("REPLICAOF", "NO", "ONE")
	backend.Event("e2")
	client.Expect("event e1", "event e2")
	v.Dial(a, "session_id=s").Expect("replaying", "event e1", "event e2", "replay_complete")
}

func TestWebSocketOnValkeyFailsClosed(t *testing.T) {
	v := fixture.NewWSValkey(t)
	impatient, _ := v.Node("AQUIFER_WS_STORE_RETRY_SECONDS=3")
	broken, brokenBackend := v.Open(impatient, "session_id=s")
	other, otherBackend := v.Open(impatient, "session_id=other")
	v.Valkey.Do("SET", wsStreamOfS, "not a stream")
	brokenBackend.Event("unrecorded")
	wsRelayEvents(other, otherBackend, 3)
	broken.ExpectClose(1013)
	v.Rejected(impatient, "session_id=s", 503, "store is unavailable")

	v.Valkey.Kill()
	other.Command("unrecorded")
	if reason := other.ExpectClose(1013); !strings.Contains(reason, "store_unavailable") {
		t.Errorf("the reason is %s", reason)
	}
	otherBackend.ExpectClose(1001)
	if h := v.Rejected(impatient, "session_id=new", 503, "store is unavailable").Header; h.Get("Retry-After") != "1" {
		t.Errorf("the header is %v", h)
	}
}

func TestWebSocketOnValkeyKeepsWhatASlowReaderHasMissed(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for the write timeout of 10 s")
	}
	v := fixture.NewWSValkey(t)
	a, _ := v.Node()
	sleeper, _ := v.Try(a, "session_id=s")
	backend := v.Accept()
	<-wsFlood(backend, 400, 64<<10) // 25 MiB, more than the sockets buffer
	backend.ExpectClose(1001)
	last, received := wsExpectSlowClose(sleeper)
	recorded, _ := v.Valkey.Do("XLEN", wsStreamOfS).AsInt64()
	if received >= int(recorded) {
		t.Fatalf("%d events were recorded and %d delivered", recorded, received)
	}
	wsExpectEvents(v.Dial(a, wsResume("s", last)), received, int(recorded))
}

func TestWebSocketOnValkeyQuietSessionKeepsItsTranscript(t *testing.T) {
	v := fixture.NewWSValkey(t)
	a, _ := v.Node("AQUIFER_WS_STREAM_TTL_SECONDS=4")
	client, backend := v.Open(a, "session_id=s")
	backend.Event("old")
	old := client.Expect("event old")
	time.Sleep(4500 * time.Millisecond) // Valkey's own timer runs out
	v.Dial(a, wsResume("s", old)).Expect("replaying", "replay_complete")
}
