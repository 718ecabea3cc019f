package replay_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

const adasChat = "route=chat&user_id=ada&session_id=chat-42"

// chatSite has its sessions at /chat, and a login page that names the user in the cookie.
func (w *world) chatSite(edit ...func(*node.Route)) func(*node.Config) {
	w.loginPage = func(rw http.ResponseWriter, r *http.Request) {
		login, _ := r.Cookie("login")
		fmt.Fprintf(rw, `{"id": %q}`, login.Value)
	}
	return site(append(edit, func(r *node.Route) {
		r.LoginCookie, r.LoginPath, r.LoginField, r.SessionPath = "", "/me", "id", "/chat"
	})...)
}

// call expects a status, and a body that contains a text.
func (w *world) call(n *nodetest.Node, request, body string, status int, text string) string {
	w.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	req, err := http.NewRequestWithContext(w.t.Context(), method, n.URL()+path, strings.NewReader(body))
	w.check(err)
	resp, err := w.Transport("server.test").RoundTrip(req)
	w.check(err)
	defer resp.Body.Close()
	got, err := io.ReadAll(resp.Body)
	if w.check(err); resp.StatusCode != status || !strings.Contains(string(got), text) {
		w.t.Fatalf("%s: got %d %.300s, want %d with %s", request, resp.StatusCode, got, status, text)
	}
	return string(got)
}

func (w *world) appendText(n *nodetest.Node, query, text string) {
	w.t.Helper()
	body := fmt.Sprintf(`{"message_id": %q, "payload": {"$text": %[1]q}}`, text)
	w.call(n, "POST /websocket/messages?"+query, body, http.StatusCreated, "stream_id")
}

func ada(edit func(*visit)) visit {
	v := visit{id: "chat-42", login: "ada"}
	if edit != nil {
		edit(&v)
	}
	return v
}

func TestAppendReachesOnlyItsUsersPages(t *testing.T) {
	run(t, func(w *world) {
		nodes := w.clusterOf(w.chatSite(), "a", "b")
		w.appendText(nodes[0], adasChat, "early")
		own := w.open(nodes[1], ada(func(v *visit) { v.path = "/chat?theme=dark" })).expect("early", "connected")
		w.appendText(nodes[1], adasChat, "live")
		own.expect("live").say("echo")
		w.open(nodes[0], visit{id: "chat-42", login: "bob"}).expect("connected")
		w.open(nodes[0], ada(func(v *visit) { v.path = "/other?" })).expect("connected")
		w.open(nodes[0], ada(func(v *visit) { v.origin = "https://evil.test" })).expect("error handshake_rejected 403")
	})
}

func TestSessionsOfARouteStayApartByHost(t *testing.T) {
	run(t, func(w *world) {
		n := w.Node("a", w.chatSite())
		at := func(host string) visit {
			return ada(func(v *visit) { v.host, v.origin = host, "https://"+host })
		}
		w.appendText(n, adasChat+"&host=one.test", "1")
		w.appendText(n, adasChat+"&host=TWO.test:443", "2")
		w.open(n, at("two.test")).expect("2", "connected").conn.CloseNow()
		w.open(n, at("one.test")).expect("1", "connected").conn.CloseNow()
		w.open(n, at("three.test")).expect("connected")
		w.call(n, "GET /websocket/transcript?"+adasChat+"&host=two.test", "", http.StatusOK, `"append:2"`)

		time.Sleep(2 * time.Minute) // until the connections have ended
		w.call(n, "DELETE /websocket/transcript?"+adasChat+"&host=one.test", "", http.StatusOK, "key")
		w.open(n, at("two.test")).expect("2") // although the first host's place is free
	})
}

func TestLoginIsThatOfTheHostWhoseSessionOpens(t *testing.T) {
	run(t, func(w *world) {
		n := w.Node("a", w.chatSite())
		w.loginPage = func(rw http.ResponseWriter, r *http.Request) { // the cookie is valid only at two.test
			if r.Host == "two.test" {
				io.WriteString(rw, `{"id": "ada"}`)
			}
		}
		w.appendText(n, adasChat+"&host=one.test", "private")
		w.open(n, ada(func(v *visit) {
			v.host, v.origin, v.header = "two.test", "https://one.test", http.Header{"X-Forwarded-Host": {"one.test"}}
		})).expect("error handshake_rejected 403")
	})
}

func TestInboxAtASiteNeedsNoBackendAndRechecksItsLogin(t *testing.T) {
	run(t, func(w *world) {
		n := w.Node("a", w.chatSite(func(r *node.Route) { r.SessionBackend = "none" }))
		page := w.open(n, ada(nil)).expect("connected")
		page.send("hello")
		page.expect("error invalid_message 0")
		w.appendText(n, adasChat, "news")
		page.expect("news")
		time.Sleep(5 * time.Minute)
		page.expect("close 1012")
		w.appendText(n, adasChat, "more")
		if page.resume(n).expect("more", "connected"); w.handshakeCount() != 0 {
			t.Errorf("the backend got %d handshakes", w.handshakeCount())
		}
	})
}

func TestLastCountsMessagesAndUntilPagesBack(t *testing.T) {
	run(t, func(w *world) {
		n := w.Node("a", w.chatSite())
		first := w.open(n, ada(nil)).expect("connected")
		cursors := make(map[string]string)
		for _, text := range []string{"a", "b", "c", "d"} { // each has a command, which is numbered but not replayed
			cursors[text] = first.say(text).after
		}
		with := func(params string) visit { return ada(func(v *visit) { v.params = params }) }
		w.open(n, with("aqueduct_last=3")).expect("b", "c", "d", "connected")
		w.open(n, with("aqueduct_last=0")).expect("connected")
		w.open(n, with("aqueduct_last=2&aqueduct_commands=true")).expect("sent d", "d", "connected")
		w.open(n, with("aqueduct_from="+cursors["c"])).expect("d", "connected")
		w.open(n, with("aqueduct_from=5-5")).expect("a", "b", "c", "d", "connected")
		w.open(n, with("aqueduct_last=2&aqueduct_until="+cursors["c"])).expect("b", "c", "close 1000")
		w.open(n, with("aqueduct_until=5-5")).expect("close 1000")
		first.say("still connected")
	})
}

func TestPauseWaitsForTheAnswersThatHadBegun(t *testing.T) {
	for name, edit := range map[string]func(*node.Route){
		"host":    func(*node.Route) {},
		"backend": func(r *node.Route) { r.URL, r.URLs = "", "http://backend.test" },
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(w *world) {
				n := w.Node("a", w.chatSite(edit))
				open := func(id string) *tab { return w.open(n, visit{id: id, login: "ada"}).expect("connected") }
				feed, answer, late := open("feed"), open("answer"), open("late")
				feed.send("count 900")
				time.Sleep(3*time.Minute + 700*time.Millisecond)
				answer.send("count 20")
				time.Sleep(time.Second)
				w.call(n, "POST /targets/backend.test/pause", "", http.StatusOK, `"in_flight":1`)
				time.Sleep(time.Second)
				late.send("count 900")
				time.Sleep(24 * time.Second)
				w.call(n, "GET /targets", "", http.StatusOK, `"in_flight":1`)
				time.Sleep(5 * time.Second)
				if got := w.call(n, "GET /targets", "", http.StatusOK, `"paused"`); strings.Contains(got, `"in_flight":1`) {
					t.Errorf("ten seconds after the answer: %s", got)
				}
			})
		})
	}
}
