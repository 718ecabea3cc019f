package replay_test

import (
	"context"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/internal/network/httppipe"
	"github.com/aquifer-fleet/aquifer/internal/sitesession"
	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/websocket"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/pebblelog"
)

// withEachPair runs a test with two entrances to a site that has login_path.
func withEachPair(t *testing.T, play func(w *world, logins *sync.Map, a, b *nodetest.Node)) {
	for name, start := range map[string]func(w *world) []*nodetest.Node{
		"one request at a time": func(w *world) []*nodetest.Node {
			n := w.Node("a", site(withLoginPath), func(c *node.Config) { c.Targets.Default.MaxConcurrent = 1 })
			return []*nodetest.Node{n, n}
		},
		"cluster": func(w *world) []*nodetest.Node { return w.clusterOf(site(withLoginPath), "a", "b") },
		"shared store": func(w *world) []*nodetest.Node {
			store := w.sharedStore()
			return []*nodetest.Node{w.serverOn(store, "a"), w.serverOn(store, "b")}
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(w *world) {
				nodes := start(w)
				play(w, w.logins(), nodes[0], nodes[1])
			})
		})
	}
}

func (w *world) sharedStore() transcript.Store {
	store := pebblelog.New(pebblelog.Config{
		Dir: "/ws", FS: vfs.NewMem(), Retention: transcript.Retention{MaxEntries: 10000, TTL: time.Hour}, Logger: slog.New(slog.DiscardHandler),
	})
	done := make(chan error)
	go func() { done <- store.Run(w.t.Context()) }()
	w.t.Cleanup(func() { <-done })
	return store
}

// serverOn stands in for a node with Valkey, in virtual time. The result has only a name.
func (w *world) serverOn(store transcript.Store, name string) *nodetest.Node {
	sessions := websocket.New(websocket.Config{Store: store, SharedStore: true})
	server := &http.Server{Handler: http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		s := &sitesession.Site{
			Route: "chat", Header: http.Header{"Cookie": r.Header["Cookie"]}, Login: sitesession.Login{Path: "/me", Field: "id"},
			Limits: &sitesession.Limits{MaxMessageBytes: 1 << 20}, Release: func() {},
		}
		s.Dial = func(context.Context, string, string) (net.Conn, error) {
			return httppipe.Dial(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
				maps.Copy(r.Header, s.Header)
				w.backend(rw, r)
			})), nil
		}
		params, _ := sitesession.SplitQuery(r.URL.RawQuery)
		r.URL.RawQuery = params.Encode()
		sessions.ServeHTTP(rw, r.WithContext(sitesession.NewContext(r.Context(), s)))
	})}
	l, err := w.Net.Machine(name+".test").Process().Listen(w.t.Context(), "tcp", ":3000")
	w.check(err)
	go server.Serve(l)
	w.t.Cleanup(func() {
		server.Close()
		<-sessions.Shutdown(0, 0)
		time.Sleep(time.Second) // the pipes linger
	})
	return &nodetest.Node{Name: name}
}

func TestUserJoinsFromAnyDeviceWithoutASecondHandshake(t *testing.T) {
	withEachPair(t, func(w *world, logins *sync.Map, a, b *nodetest.Node) {
		phone := w.open(a, chatOf("ada-phone")).expect("connected").say("one")
		w.open(b, chatOf("ada-laptop")).expect("one", "connected").say("two")
		phone.expect("two").resume(b).expect("connected").say("three")
		w.expectHandshakes(1)

		logins.Store("ada-phone", "bob") // the cookie outlasts the logout
		w.open(b, phone.visit).expect("error replay_gap 0")
		w.open(b, chatOf("ada-phone")).expect("connected").say("mine")
		w.expectHandshakes(2)
	})
}

func TestJoinEndsTheConnectionOfALoginThatHasEnded(t *testing.T) {
	withEachPair(t, func(w *world, logins *sync.Map, a, b *nodetest.Node) {
		var want []string
		for i, response := range []any{http.StatusUnauthorized, "bob", http.StatusInternalServerError} {
			old, current := visit{id: "chat-" + uuid(i), login: "ada-old"}, visit{id: "chat-" + uuid(i), login: "ada-new"}
			logins.Clear()
			opener := w.open(a, old).expect("connected").say("one")
			second := w.open(b, old).expect("one", "connected")
			logins.Store("ada-old", response)
			if response == http.StatusInternalServerError {
				w.open(b, current).expect("error handshake_rejected 503")
				w.open(b, current).expect("error handshake_rejected 503")
			}
			w.open(b, current).expect("one", "loss login_ended 0", "connected").say("two")
			opener.expect("loss login_ended 0", "close 4401")
			second.expect("loss login_ended 0", "close 4502")
			want = append(want, "ada-old: one", "ada-new: two")
		}
		w.expectReceived(want...)
	})
}

func TestSessionWithoutAConnectionReplaysOnlyIfTheBackendAccepts(t *testing.T) {
	withEachPair(t, func(w *world, _ *sync.Map, a, b *nodetest.Node) {
		ada := w.open(a, chatOf("ada")).expect("connected").say("secret")
		ada.send("close 4000")
		ada.expect("close 4000")
		start := time.Now()
		w.revoke("ada", http.StatusForbidden)
		w.open(b, chatOf("ada")).expect("error backend_refused 403")
		w.open(b, ada.visit).expect("error backend_refused 403")
		w.revoke("ada", 1008)
		w.open(b, chatOf("ada")).expect("unrecorded", "connected", "loss backend_closed 1008")
		w.revoke("ada", 0)
		w.open(a, chatOf("ada")).expect("secret")
		if took := time.Since(start); took > 4*time.Second {
			w.t.Errorf("refused handshakes delayed the next ones for %v", took)
		}
	})
}

func TestTabsThatOpenTogetherMakeOneHandshake(t *testing.T) {
	withEachPair(t, func(w *world, _ *sync.Map, a, b *nodetest.Node) {
		for round, history := range [][]string{nil, {"loss backend_lost 0"}} {
			tabs := make(chan *tab, 2)
			for _, n := range []*nodetest.Node{a, b} {
				go func() { tabs <- w.open(n, chatOf("ada")) }()
			}
			(<-tabs).expect(history...).expect("connected")
			(<-tabs).expect(history...).expect("connected").send("crash")
			time.Sleep(time.Second)
			w.expectHandshakes(round + 1)
		}
	})
}

func TestLoginIsCheckedWhileTheHoldersNodeStops(t *testing.T) {
	run(t, func(w *world) {
		w.logins()
		nodes := w.clusterOf(site(withLoginPath), "a", "b")
		var tabs []*tab
		for i := range 6 {
			b := w.open(nodes[0], visit{id: "chat-" + uuid(i), login: "ada"}).expect("connected")
			b.send("count 40")
			tabs = append(tabs, b.follow(1, 1))
		}
		start := time.Now()
		nodes[0].Leave()
		time.Sleep(15 * time.Second)
		for i, b := range tabs {
			tabs[i] = b.resume(nodes[1])
		}
		for _, b := range tabs {
			b.follow(2, 40).conn.CloseNow()
		}
		nodes[0].Left(start)
		w.expectHandshakes(len(tabs))
	})
}

func TestUserJoinsFromAnotherRegion(t *testing.T) {
	run(t, func(w *world) {
		region := func(c *node.Config) {
			c.Cluster.PeerSecret = []string{"a secret of all the nodes"}
			c.Regions.Self, c.Regions.Static = c.NodeID, []string{"ams=http://ams.test", "iad=http://iad.test"}
		}
		ams, iad, logins := w.Node("ams", site(withLoginPath), region), w.Node("iad", site(withLoginPath), region), w.logins()
		time.Sleep(15 * time.Second)
		w.open(ams, chatOf("ada-phone")).expect("connected").say("one")
		w.open(iad, chatOf("ada-laptop")).expect("one", "connected").conn.CloseNow()
		w.expectHandshakes(1)
		logins.Store("ada-phone", "")
		w.open(iad, chatOf("ada-laptop")).expect("one", "loss login_ended 0", "connected")
	})
}

// unwatchedStore reports no changes, so its holders seem dead to other nodes.
type unwatchedStore struct{ transcript.Store }

func (unwatchedStore) Watch(string, string, func()) func() { return func() {} }

func TestDeadHolderCountsAsNoConnection(t *testing.T) {
	run(t, func(w *world) {
		w.logins()
		store := w.sharedStore()
		a, b := w.serverOn(unwatchedStore{store}, "a"), w.serverOn(store, "b")
		w.open(a, chatOf("ada")).expect("connected").say("secret")
		w.revoke("ada", http.StatusForbidden)
		w.open(b, chatOf("ada")).expect("error backend_refused 403")
		w.revoke("ada", 0)
		w.open(b, chatOf("ada")).expect("secret", "loss recording_interrupted 0", "connected")
	})
}

func TestSocketResumesWithARenewedCookieAndThroughADeployment(t *testing.T) {
	withEachPair(t, func(w *world, logins *sync.Map, a, b *nodetest.Node) {
		page := w.open(a, chatOf("ada-old")).expect("connected").say("one")
		logins.Store("ada-old", http.StatusNotFound)
		page.resume(b).expect("error handshake_rejected 503")
		logins.Store("ada-old", http.StatusUnauthorized)
		page.resume(b).expect("error handshake_rejected 403")
		page.login = "ada-new"
		page.resume(b).expect("connected").say("two")
		w.expectHandshakes(1)
	})
}

func TestLoginFieldThatNeverNamesAUserIsLogged(t *testing.T) {
	for field, want := range map[string]bool{"id": false, "user.id": true} {
		run(t, func(w *world) {
			w.logins().Store("guest", "")
			n := w.Node("a", site(withLoginPath, func(r *node.Route) { r.LoginField = field }))
			w.open(n, chatOf("ada"))
			w.open(n, chatOf("guest"))
			if got := strings.Contains(strings.Join(n.Log(), ""), "check login_field"); got != want {
				w.t.Errorf("with the field %s, the log has the warning: %v", field, got)
			}
		})
	}
}
