package sessions_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

func withEachLoginSite(t *testing.T, test func(t *testing.T, s *loginSite)) {
	for _, script := range []string{"login_fastapi.py", "login_tornado.py", "login_ws.mjs"} {
		t.Run(script, func(t *testing.T) {
			t.Parallel()
			withEachStore(t, func(t *testing.T, _ bool, env ...string) { test(t, startLoginSite(t, script, env...)) })
		})
	}
}

func TestSiteKeepsAnAnswerWholeAndPrivate(t *testing.T) {
	t.Parallel()
	withEachLoginSite(t, func(t *testing.T, s *loginSite) {
		const pause = 100 * time.Millisecond
		first := s.newTab().load("", "ada")
		first.ask("reload", 60, pause)
		first.load("", "ada").awaitHistory("reload", 60)

		second := s.newTab().load("", "ada")
		second.ask("tabs", 60, pause)
		first.awaitHistory("tabs", 60)
		second.ask("closed tab", 60, pause)
		second.close()
		first.awaitHistory("closed tab", 60)

		first.ask("offline", 500, 3*pause)
		s.network.offline.Store(true)
		s.network.changes.Add(1)
		<-time.After(2 * time.Minute)
		s.network.offline.Store(false)
		first.awaitAnswer("offline", 500)

		first.load("", "ada").ask("restart", 300, pause) // the plain socket has not noticed that it is dead
		for _, n := range s.nodes {
			check(t, n.Terminate(patience))
			n.start(t)
			n.awaitReady(t)
		}
		first.awaitAnswer("restart", 300)

		first.load("", "ada").ask("region", 300, pause)
		s.network.movedTo.Store(s.abroad)
		s.network.changes.Add(1)
		first.awaitAnswer("region", 300)
		first.load("", "ada").awaitHistory("region", 300)
		checkStrangers(t, first)
	})
}

// checkStrangers tries Ada's name as another user, without a login, from another origin and with a revoked login.
func checkStrangers(t *testing.T, b loginTab) {
	refused := func(c loginChats) bool { return c.Named.Closes >= 3 }
	answered := func(c loginChats) bool { return c.Named.Tokens["mine"] == 10 }
	readsNothing := func(who string, c loginChats) {
		if delete(c.Named.Tokens, "mine"); len(c.Named.Tokens)+len(c.Named.Asked) > 0 {
			t.Errorf("%s has read %+v", who, c.Named)
		}
	}
	b.load("", "bob").ask("mine", 10, 0)
	readsNothing("Bob", b.await("Bob's answer", answered))
	readsNothing("a logged-out browser", b.load("", "").await("refusals", refused))

	b.load(b.files, "ada").await("a result", func(c loginChats) bool { return c.Named.Open || refused(c) }) // only Tornado checks Origin
	b.run(`page.ask("mine", 10, 0)`)
	readsNothing("another origin", b.await("its answer", func(c loginChats) bool { return answered(c) || refused(c) }))
	b.load("", "ada").ask("last", 10, 0)
	if c := b.run(""); c.Named.Tokens["mine"] != 0 {
		t.Errorf("a stranger has driven Ada's session: %+v", c.Named)
	}

	check(t, os.Remove(filepath.Join(b.backend.program.Dir, "ada")))
	readsNothing("a revoked login", b.load("", "ada").await("refusals", refused))
}
