package websockets_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

const onDisk = "AQUIFER_WS_STORE=pebble"

// wsTry returns an error unless a request gets a status, and a body that contains a text.
func wsTry(v fixture.WSValkey, url, request, body string, status int, text string) error {
	method, path, _ := strings.Cut(request, " ")
	req, _ := http.NewRequestWithContext(v.T.Context(), method, url+path, strings.NewReader(body))
	resp, err := v.Transport.RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if got, _ := io.ReadAll(resp.Body); resp.StatusCode != status || !strings.Contains(string(got), text) {
		return fmt.Errorf("%s: got %d %.300s, want %d with %s", request, resp.StatusCode, got, status, text)
	}
	return nil
}

func wsCall(v fixture.WSValkey, url, request string, status int, text string) {
	v.T.Helper()
	if err := wsTry(v, url, request, "", status, text); err != nil {
		v.T.Fatal(err)
	}
}

// wsAppend repeats an append until it is the session's entry with that number.
func wsAppend(v fixture.WSValkey, url, session string, n int) {
	v.T.Helper()
	valkeytest.Until(v.T, func() error {
		body := fmt.Sprintf(`{"message_id":"%d","payload":1}`, n)
		return wsTry(v, url, "POST /websocket/messages?session_id="+session, body, http.StatusCreated, "")
	})
	wsCall(v, url, "GET /websocket/transcript?session_id="+session, http.StatusOK, fmt.Sprintf(`"records":%d,`, n))
}

func wsAwaitMove(t *testing.T, fs vfs.FS) {
	valkeytest.Until(t, func() error {
		if _, err := fs.Stat("/db/websocket"); err == nil {
			return errors.New("the disk still has transcripts")
		}
		return nil
	})
}

func TestTranscriptsMoveToValkeyWithTheirCursors(t *testing.T) {
	v, fs := fixture.NewWSValkey(t), vfs.NewMem()
	a, stop := v.NodeOn(fs, onDisk)
	client, backend := v.Open(a, "session_id=s")
	backend.Event("e1")
	backend.Event("e2")
	seen := client.Expect("event e1")
	client.Expect("event e2")
	wsAppend(v, a, "user:ada:chat", 1)
	stop()

	v.Valkey.Kill()
	a, stop = v.NodeOn(fs)
	wsCall(v, a, "GET /websocket/transcript?session_id=s", http.StatusServiceUnavailable, "")
	v.Valkey.Restart()
	wsAwaitMove(t, fs)
	stop()

	b, _ := v.Node()
	v.Dial(b, wsResume("s", seen)).Expect("replaying", "event e2")
	wsCall(v, b, "GET /websocket/sessions?user_id=ada", http.StatusOK, `"records":1`)
}

func TestTranscriptsForWhichValkeyHasNoRoomStayOnTheDisk(t *testing.T) {
	v, fs := fixture.NewWSValkey(t, "--maxmemory", "16mb"), vfs.NewMem()
	a, stop := v.NodeOn(fs, onDisk)
	for i := range 40 {
		body := fmt.Sprintf(`{"message_id":"1","payload":"%0300000d"}`, 0)
		if err := wsTry(v, a, fmt.Sprint("POST /websocket/messages?session_id=", i), body, http.StatusCreated, ""); err != nil {
			t.Fatal(err)
		}
	}
	stop()
	a, _ = v.NodeOn(fs)
	valkeytest.Until(t, func() error {
		return wsTry(v, a, "GET /fleet/health", "", http.StatusOK, "Valkey has no room for them")
	})
	wsAppend(v, a, "0", 2)
	v.Valkey.Do("CONFIG", "SET", "maxmemory", "0")
	wsAwaitMove(t, fs)
	for i := range 40 {
		wsCall(v, a, fmt.Sprint("GET /websocket/transcript?session_id=", i), http.StatusOK, `"trimmed":0`)
	}
}

func TestSessionThatHasStartedAgainInValkeyGetsItsHistoryBack(t *testing.T) {
	v, fs := fixture.NewWSValkey(t), vfs.NewMem()
	a, stop := v.NodeOn(fs, onDisk)
	client, backend := v.Open(a, "session_id=s")
	backend.Event("e1")
	client.Expect("event e1")
	stop()
	b, _ := v.Node()
	wsAppend(v, b, "s", 1)
	v.NodeOn(fs)
	wsAwaitMove(t, fs)
	client = v.Dial(b, "session_id=s")
	client.Expect("replaying", "event e1")
	for e, open := client.Next(); e.MessageID != "append:1"; e, open = client.Next() {
		if !open || e.Type == "status" {
			t.Fatalf("got %+v before the append", e)
		}
	}
}

func TestClusterChangesToValkeyOneNodeAtATime(t *testing.T) {
	v := fixture.NewWSValkey(t)
	disks := map[string]vfs.FS{"a": vfs.NewMem(), "b": vfs.NewMem()}
	ports := map[string]int{"a": valkeytest.FreePort(t), "b": valkeytest.FreePort(t)}
	start := func(id string, settings ...string) (string, func()) {
		return v.NodeOn(disks[id], append(settings,
			fmt.Sprint("AQUIFER_LISTEN=127.0.0.1:", ports[id]), "AQUIFER_CLUSTER_ENABLED=true", "AQUIFER_NODE_ID="+id,
			"AQUIFER_CLUSTER_SELF_ID="+id, fmt.Sprint("AQUIFER_CLUSTER_SELF_ADDR=http://127.0.0.1:", ports[id]),
			fmt.Sprintf("AQUIFER_CLUSTER_MEMBERS=a=http://127.0.0.1:%d,b=http://127.0.0.1:%d", ports["a"], ports["b"]),
			"AQUIFER_PEER_SECRET=a secret of all the nodes")...)
	}
	each := func(url string, n int) {
		t.Helper()
		for i := range 6 {
			valkeytest.Until(t, func() error {
				body := fmt.Sprintf(`{"message_id":"%d","payload":1}`, n)
				return wsTry(v, url, fmt.Sprint("POST /websocket/messages?session_id=user:ada:", i), body, http.StatusCreated, "")
			})
		}
	}
	a, stopA := start("a", onDisk)
	b, stopB := start("b", onDisk)
	each(a, 1)
	stopA()

	start("a")
	wsAwaitMove(t, disks["a"])
	each(a, 2)
	each(b, 3)
	wsAppend(v, a, "new", 1)
	wsAppend(v, b, "new", 2)
	wsCall(v, a, "GET /websocket/sessions?user_id=ada", http.StatusOK, `"unreachable":["b"]`)
	wsCall(v, a, "DELETE /websocket/sessions?user_id=ada", http.StatusServiceUnavailable, ": b")
	stopB()
	if err := wsTry(v, a, "POST /websocket/messages?session_id=user:ada:0", `{"message_id":"x","payload":1}`, 503, ""); err != nil {
		t.Error(err)
	}

	start("b")
	each(a, 4)
	wsAwaitMove(t, disks["b"])
	for i := range 6 {
		wsCall(v, a, fmt.Sprint("GET /websocket/transcript?session_id=user:ada:", i), http.StatusOK, `"records":4,`)
	}
	valkeytest.Until(t, func() error {
		return wsTry(v, a, "DELETE /websocket/sessions?user_id=bob", "", http.StatusOK, `"deleted":0`)
	})
}
