package replay_test

import (
	"cmp"
	"encoding/json"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func TestBackendGetsTheHandshakeOfAPlainSocket(t *testing.T) {
	run(t, func(w *world) {
		const path = "/a%2Fb/chat?token=a%20b+c&x;y=%zz"
		for i, n := range append(w.cluster("a", "b"), w.Node("alone", site())) {
			for id := range 3 { // some are bridged
				v := visit{id: uuid(10*i + id), login: "ada", path: path, header: http.Header{"X-Aqueduct-Upstream-Url": {"ws://other.test"}}}
				b := w.open(n, v).expect("connected").say("hello")
				r := locked(w, func() *http.Request { return w.handshakes[len(w.handshakes)-1] })
				got := []string{r.RequestURI, r.Host, r.Header.Get("Origin"), r.Header.Get("Cookie"), r.Header.Get("Sec-WebSocket-Protocol"),
					r.Header.Get("X-Forwarded-For"), b.response.Header.Get("Set-Cookie")}
				want := []string{path, "chat.test", "https://chat.test", "theme=dark; login=ada", "chat", w.Net.Machine("phone.test").Addr().String(), "seen=1"}
				if strings.Join(got, "|") != strings.Join(want, "|") {
					w.t.Errorf("at %s: got %q, want %q", n.Name, got, want)
				}
			}
		}
		if got := w.handshakeCount(); got != 9 {
			w.t.Errorf("9 sessions made %d handshakes", got)
		}
	})
}

func TestOtherUpgradesPassThroughUnrecorded(t *testing.T) {
	run(t, func(w *world) {
		n := w.Node("a", site())
		conn, _, err := websocket.Dial(w.t.Context(), "http://a.test:3000/chat", &websocket.DialOptions{HTTPClient: &http.Client{Transport: w.Transport("phone.test")}})
		w.check(err)
		defer conn.CloseNow()
		w.check(conn.Write(w.t.Context(), websocket.MessageText, []byte("hello")))
		if _, data, _ := conn.Read(w.t.Context()); string(data) != "hello" || len(w.transcripts(n)) != 0 {
			w.t.Errorf("got %q, and the transcripts %q", data, w.transcripts(n))
		}
	})
}

func TestFirstConnectionsWaitForNoSlowStartNorForRefusedLogins(t *testing.T) {
	run(t, func(w *world) {
		n := w.Node("a", site())
		w.revoke("eve", http.StatusForbidden)
		start := time.Now()
		for i := range 30 {
			w.open(n, visit{id: uuid(i), login: "eve"}).expect("error backend_refused 403", "close 4403")
			w.open(n, visit{id: uuid(i), login: "ada"}).expect("connected")
		}
		if took := time.Since(start); took > time.Second {
			w.t.Errorf("30 connections took %v", took)
		}
	})
}

func TestRejectionsSayWhy(t *testing.T) {
	run(t, func(w *world) {
		w.revoke("eve", http.StatusNotFound)
		for _, n := range w.cluster("a", "b") {
			for _, tt := range []struct {
				visit
				status int
				text   string
			}{
				{visit{id: "chat-42"}, 400, "login_cookie"},
				{visit{id: "00000000-0000-1000-8000-000000000000"}, 400, "aqueduct_session_id must be a random UUID"},
				{visit{id: uuid(1), after: "%zz"}, 400, "aqueduct_after"},
				{visit{id: uuid(1), params: "aqueduct_on_loss=never"}, 400, `aqueduct_on_loss must be \"close\" or absent, got \"never\"`},
				{visit{id: uuid(1), after: "1798229162439-3"}, 409, "replay_gap"},
				{visit{id: uuid(1), login: "eve"}, 404, "the backend responded with 404"},
			} {
				tt.params = cmp.Or(tt.params, "aqueduct_parts=true")
				_, resp, _ := w.dial(n, tt.visit)
				if body, _ := io.ReadAll(resp.Body); resp.StatusCode != tt.status || !strings.Contains(string(body), tt.text) {
					w.t.Errorf("%+v: got %d %s", tt, resp.StatusCode, body)
				}
			}
			w.open(n, visit{id: "chat-42"}).expect("error handshake_rejected 400", "close 4400")
			if stored := w.transcripts(n); len(stored) != 0 {
				w.t.Errorf("rejected sessions left the transcripts %q", stored)
			}
		}
	})
}

func TestMessagesMayExceedTheLimitOfTheOtherEntrance(t *testing.T) {
	run(t, func(w *world) {
		nodes := w.cluster("a", "b")
		b := w.open(nodes[0], visit{id: uuid(2)}).expect("connected").say(strings.Repeat("x", 1<<20+1))
		b.resume(nodes[1]).expect("connected").say(strings.Repeat("y", 1<<20+1))
	})
}

func TestStickyVisitorKeepsItsBackend(t *testing.T) {
	run(t, func(w *world) {
		w.Net.Point("twin.test", w.Net.Machine("backend.test"))
		n := w.Node("a", site(func(r *node.Route) { r.URL, r.URLs, r.Sticky = "", "http://backend.test http://twin.test", true }))
		tags := map[string]bool{}
		for i := range 6 {
			b := w.open(n, visit{id: uuid(i)}).expect("connected")
			for _, c := range b.response.Cookies() {
				if c.Name != "seen" {
					tags[c.Value] = true
				}
			}
		}
		if len(tags) != 1 {
			w.t.Errorf("got the sticky cookies %v", tags)
		}
	})
}

func numbers(from, to int) (all []string) {
	for i := from; i <= to; i++ {
		all = append(all, strconv.Itoa(i))
	}
	return all
}

// follow expects the numbers, and ignores where the status connected falls among them.
func (b *tab) follow(from, to int) *tab {
	b.t.Helper()
	for _, want := range numbers(from, to) {
		got := b.next()
		if got == "connected" {
			got = b.next()
		}
		if got != want {
			b.t.Fatalf("got %q, want %q", got, want)
		}
	}
	return b
}

func (w *world) transcripts(n *nodetest.Node) (ids []string) {
	resp, err := (&http.Client{Transport: w.Transport("admin.test")}).Get(n.URL() + "/websocket/sessions")
	w.check(err)
	defer resp.Body.Close()
	var page struct {
		Sessions []struct {
			ID string `json:"session_id"`
		} `json:"sessions"`
	}
	w.check(json.NewDecoder(resp.Body).Decode(&page))
	for _, s := range page.Sessions {
		ids = append(ids, s.ID)
	}
	return ids
}
