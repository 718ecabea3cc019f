package replay_test

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/node"
)

func TestOthersCannotReadOrDriveASessionAtAnyNode(t *testing.T) {
	run(t, func(w *world) {
		nodes := w.cluster("a", "b", "c")
		ada := w.open(nodes[0], visit{id: "chat-42", login: "ada"}).expect("connected").say("secret")
		want := []string{"ada: secret"}
		for _, n := range nodes {
			for _, v := range []visit{
				{login: "bob-at-" + n.Name},
				{login: "ada", origin: "https://" + n.Name + ".evil.test"},
				{login: "ada", host: n.Name + ".chat.test"},
				{login: "ada", header: http.Header{"X-Forwarded-Host": {n.Name}}},
				{login: "ada", path: "/chat?room=" + n.Name},
				{login: "ada", path: "/" + n.Name + "?room=1"},
				{login: "bob; login=ada; login=" + n.Name},
			} {
				v.id, v.after = "chat-42", ada.after
				w.open(n, v).expect("error replay_gap 0", "close 1008")
				v.after = ""
				w.open(n, v).expect("connected").say("mine")
				login, _, _ := strings.Cut(v.login, ";")
				want = append(want, login+": mine")
			}
			claims := http.Header{"X-Aqueduct-User-Id": {"ada"}, "X-Aquifer-Site": {"route=chat&login=true"}}
			w.open(n, visit{id: "chat-42", header: claims}).expect("error handshake_rejected 400")
		}
		ada.expect("nothing")
		w.expectReceived(want...)
	})
}

func TestRevokedLoginReadsNothing(t *testing.T) {
	run(t, func(w *world) {
		nodes := w.cluster("a", "b", "c")
		for _, v := range []visit{{id: "chat-42", params: "aqueduct_on_gap=message"}, {id: uuid(1), params: "aqueduct_named=true&aqueduct_on_gap=message"}} {
			v.login = "ada"
			w.revoke("ada", 0)
			resumed := w.open(nodes[0], v).expect("connected").say("secret").visit
			for _, n := range nodes {
				w.revoke("ada", http.StatusUnauthorized)
				w.open(n, v).expect("error backend_refused 401", "close 4401")
				w.open(n, resumed).expect("error backend_refused 401", "close 4401")
				w.revoke("ada", int(websocket.StatusPolicyViolation))
				w.open(n, v).expect("error backend_closed 1008", "close 4403")
			}
		}
		// Leaving out the parameter skips the check only for another transcript.
		w.open(nodes[0], visit{id: uuid(1), login: "ada"}).expect("connected", "loss backend_closed 1008")
	})
}

func TestPageThatIsClosedAfterTheUpgradeGetsOnlyWhatADirectSocketWould(t *testing.T) {
	run(t, func(w *world) {
		n, chat := w.Node("a", site()), visit{id: "chat-42", login: "ada", path: "/chat?explain"}
		ada := w.open(n, chat).expect("connected").say("secret")
		w.revoke("ada", int(websocket.StatusPolicyViolation))
		w.open(n, chat).expect("unrecorded", "connected", "please log in", "loss backend_closed 1008", "close 4502")
		ada.expect("nothing")
	})
}

// A site that has forgotten login_cookie may name its sessions after rooms, whose UUIDs all members know.
func TestUUIDWithoutALoginBelongsToItsBrowser(t *testing.T) {
	run(t, func(w *world) {
		n := w.Node("a", site())
		from := func(browser, login string) visit {
			return visit{id: uuid(1), login: login, params: "aqueduct_named=true&aqueduct_client_key=" + browser}
		}
		w.open(n, from("first", "")).expect("connected").say("secret")
		w.open(n, from("second", "")).expect("connected")
		w.open(n, from("first", "")).expect("secret")
		w.open(n, from("first", "ada")).expect("connected").say("on any device")
		w.open(n, from("second", "ada")).expect("on any device")
	})
}

func TestUserTokenAndUserHeaderAreLogins(t *testing.T) {
	const ada, bob = "the-token-of-ada-is-long-enough", "the-token-of-bob-is-long-enough"
	run(t, func(w *world) {
		tokens := w.Node("tokens", site(func(r *node.Route) { r.Anonymous = false }), func(c *node.Config) {
			c.Auth.UserTokens = []string{"ada=" + ada, "bob=" + bob}
		})
		proxied := w.Node("proxied", site(func(r *node.Route) {
			r.UserHeader, r.TrustedProxies = "Remote-User", w.Net.Machine("proxy.test").Addr().String()
		}))
		for i, user := range []string{ada, bob, ada} {
			history := [][]string{nil, nil, {ada}}[i]
			w.open(tokens, visit{id: "chat-42", header: http.Header{"X-Aqueduct-Token": {user}}}).expect(history...).expect("connected").say(user)
			w.open(proxied, visit{id: "chat-42", machine: "proxy.test", header: http.Header{"Remote-User": {user}}}).
				expect(history...).expect("connected").say(user)
		}
		w.open(proxied, visit{id: "chat-42", header: http.Header{"Remote-User": {ada}}}).expect("error handshake_rejected 400")
	})
}

func TestStoredIDShowsNoSecretAndOpensNothing(t *testing.T) {
	run(t, func(w *world) {
		n := w.Node("a", site())
		w.open(n, visit{id: "chat-42", login: "ada", path: "/chat?token=xyz"}).expect("connected").say("secret")
		id := w.transcripts(n)[0]
		if strings.Contains(id, "xyz") || strings.Contains(id, "chat-42") || len(id) != len(" chat ")+64 {
			w.t.Errorf("the stored ID is %q", id)
		}
		for path, want := range map[string]int{"/websocket?session_id=" + url.QueryEscape(id): 400, "/internal/replay?session_id=chat-42": 403} {
			_, resp, _ := websocket.Dial(w.t.Context(), n.URL()+path, &websocket.DialOptions{
				HTTPClient: &http.Client{Transport: w.Transport("phone.test")}, Subprotocols: []string{"aqueduct.v1"},
				HTTPHeader: http.Header{"X-Aqueduct-Upstream-Url": {"ws://backend.test"}, "X-Aquifer-Site": {"route=chat&login=true"}},
			})
			if resp.StatusCode != want {
				w.t.Errorf("%s: got %d, want %d", path, resp.StatusCode, want)
			}
		}
	})
}
