package replay_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// withLoginPath leaves login_cookie set, which must not affect named sessions.
func withLoginPath(r *node.Route) { r.LoginPath, r.LoginField = "/me?fields=id", "id" }

func (w *world) setLoginPage(page http.HandlerFunc) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.loginPage = page
}

// logins serves a page on which the cookie "ada-phone" is the user "ada". The map gives a cookie another user, or an HTTP status.
func (w *world) logins() *sync.Map {
	var changed sync.Map
	w.setLoginPage(func(rw http.ResponseWriter, r *http.Request) {
		time.Sleep(500 * time.Millisecond)
		cookie, _ := r.Cookie("login")
		name, _, _ := strings.Cut(cookie.Value, "-")
		user, _ := changed.LoadOrStore(cookie.Value, name)
		if status, ok := user.(int); ok {
			rw.WriteHeader(status)
			user = name
		}
		fmt.Fprintf(rw, `{"id": %q}`, user)
	})
	return &changed
}

func chatOf(login string) visit { return visit{id: "chat-42", login: login} }

func (w *world) expectHandshakes(want int) {
	w.t.Helper()
	if got := w.handshakeCount(); got != want {
		w.t.Fatalf("the backend got %d handshakes, want %d", got, want)
	}
}

func TestLoginPageGetsTheVisitorsHeadersAndMayRenewItsCookie(t *testing.T) {
	run(t, func(w *world) {
		w.setLoginPage(func(rw http.ResponseWriter, r *http.Request) {
			got := r.Host + r.RequestURI
			for name := range strings.FieldsSeq("Authorization X-Forwarded-For Accept Accept-Encoding Cache-Control Range X-Original-Url Upgrade") {
				got += "|" + r.Header.Get(name)
			}
			want := fmt.Sprintf("chat.test/me?fields=id|Bearer x|%s|application/json|identity|no-cache, no-store|||", w.Net.Machine("phone.test").Addr())
			if got != want {
				w.t.Errorf("got %q, want %q", got, want)
			}
			rw.WriteHeader(http.StatusEarlyHints)
			rw.Header().Set("Set-Cookie", "login=new; HttpOnly")
			io.WriteString(rw, `{"id": 7}`)
		})
		v := chatOf("old")
		v.header = http.Header{
			"Authorization": {"Bearer x"}, "Accept": {"text/html"}, "Accept-Encoding": {"br"}, "Range": {"bytes=1-"}, "X-Original-Url": {"/users/1"},
		}
		nodes := w.clusterOf(site(withLoginPath), "a", "b")
		first := w.open(nodes[0], v).expect("connected").say("one")
		if got := fmt.Sprint(first.response.Header["Set-Cookie"]); got != "[login=new; HttpOnly seen=1]" {
			w.t.Errorf("the page got the cookies %s", got)
		}
		w.open(nodes[1], v).expect("one", "connected")
		w.expectReceived("new: one")
	})
}

func TestLoginPageRefusesOrDelaysANamedSocket(t *testing.T) {
	run(t, func(w *world) {
		n, logins := w.Node("a", site(withLoginPath)), w.logins()
		ada := w.open(n, chatOf("ada")).expect("connected").say("secret")
		for _, response := range []any{"", 204, 302, 401, 403, 404} {
			logins.Store("ada", response)
			w.open(n, chatOf("ada")).expect("error handshake_rejected 403", "close 4403")
			if response != http.StatusNotFound { // a socket that resumes tries again
				w.open(n, ada.visit).expect("error handshake_rejected 403", "close 4403")
			}
		}
		if log := strings.Join(n.Log(), "\n"); strings.Count(log, "login check failed") != 1 || !strings.Contains(log, "got 404 Not Found") {
			w.t.Errorf("want one line about the 404, got %s", log)
		}
		for _, status := range []int{408, 429, 500, 503} {
			logins.Store("ada", status)
			w.open(n, chatOf("ada")).expect("error handshake_rejected 503", "close 1013")
		}
		w.setLoginPage(func(http.ResponseWriter, *http.Request) { time.Sleep(40 * time.Second) })
		w.open(n, chatOf("ada")).expect("error handshake_rejected 503", "close 1013")
		ada.expect("nothing").expectHandshakes(1)
	})
}

func TestUnnamedSocketDoesNotAskTheLoginPage(t *testing.T) {
	run(t, func(w *world) {
		w.setLoginPage(func(http.ResponseWriter, *http.Request) { w.t.Error("the node asked the login page") })
		n := w.Node("a", site(withLoginPath, func(r *node.Route) { r.LoginCookie = "" }))
		b := w.open(n, visit{id: uuid(1), login: "first"}).expect("connected").say("one")
		b.login = "second"
		b.resume(n).expect("connected").say("two")
	})
}

func TestGuestKeepsAUUIDInItsBrowser(t *testing.T) {
	run(t, func(w *world) {
		w.logins()
		n := w.Node("a", site(withLoginPath))
		from := func(browser, login string) visit {
			return visit{id: uuid(1), login: login, params: "aqueduct_named=true&aqueduct_client_key=" + browser}
		}
		w.open(n, from("first", "ada")).expect("connected").say("secret")
		w.open(n, from("first", "")).expect("connected").say("as a guest")
		w.open(n, from("second", "")).expect("connected")
		w.open(n, from("first", "")).expect("as a guest", "connected")
		w.expectHandshakes(3)
	})
}

func TestUserTokenAndUserHeaderStillSeparateTheUsersOfOneLogin(t *testing.T) {
	const ada, bob = "the-token-of-ada-is-long-enough", "the-token-of-bob-is-long-enough"
	run(t, func(w *world) {
		w.logins()
		tokens := w.Node("tokens", site(withLoginPath, func(r *node.Route) { r.Anonymous = false }), func(c *node.Config) {
			c.Auth.UserTokens = []string{"ada=" + ada, "bob=" + bob}
		})
		proxied := w.Node("proxied", site(withLoginPath, func(r *node.Route) {
			r.UserHeader, r.TrustedProxies = "Remote-User", w.Net.Machine("phone.test").Addr().String()
		}))
		for header, n := range map[string]*nodetest.Node{"X-Aqueduct-Token": tokens, "Remote-User": proxied} {
			as := func(login, user string) *tab {
				return w.open(n, visit{id: "chat-42", login: login, header: http.Header{header: {user}}})
			}
			as("team", ada).expect("connected").say("secret")
			as("team", bob).expect("connected")
			as("team", ada).expect("secret", "connected")
			as("", ada).expect("error handshake_rejected 403")
		}
	})
}
