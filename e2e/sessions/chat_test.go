package sessions_test

import (
	"testing"
	"time"

	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"
)

func TestChatRecoversFromAChangeOfNetworks(t *testing.T) {
	t.Parallel()
	withEachStore(t, func(t *testing.T, _ bool, env ...string) {
		s := startChatSite(t, env...)
		s.ask(200, 500*time.Millisecond, 1) // outlasts the node's side of the dead sockets
		s.awaitTokens(40, patience)
		s.network.changes.Add(1)
		s.awaitTokens(70, 25*time.Second)
		s.awaitTokens(200, patience)
	})
}

func TestChatOutlastsARollingRestart(t *testing.T) {
	t.Parallel()
	for _, provider := range []string{"static", "gossip"} {
		t.Run(provider, func(t *testing.T) {
			t.Parallel()
			withEachStore(t, func(t *testing.T, _ bool, env ...string) {
				s := startChatSite(t, append(env, "AQUIFER_CLUSTER_PROVIDER="+provider)...)
				s.ask(300, 100*time.Millisecond, 1)
				s.awaitTokens(30, patience)
				for _, n := range s.nodes {
					check(t, n.Terminate(patience))
					n.start(t)
					s.awaitReady(n)
				}
				s.awaitTokens(300, patience)
				s.awaitConnected()
			})
		})
	}
}

func TestChatOutlastsTwoMinutesOfSleep(t *testing.T) {
	t.Parallel()
	withEachStore(t, func(t *testing.T, _ bool, env ...string) {
		s := startChatSite(t, env...)
		s.ask(500, 300*time.Millisecond, 1)
		s.awaitTokens(20, patience)
		s.network.offline.Store(true)
		s.network.changes.Add(1)
		s.setLifecycle(page.SetWebLifecycleStateStateFrozen)
		<-time.After(2 * time.Minute)
		s.network.offline.Store(false)
		s.setLifecycle(page.SetWebLifecycleStateStateActive)
		s.awaitTokens(300, patience) // the page stays hidden, so a busy machine may give it little CPU time
		s.awaitTokens(500, patience)
	})
}

func (s *chatSite) setLifecycle(state page.SetWebLifecycleStateState) {
	_, err := chromedp.Call(s.page, page.SetWebLifecycleState, page.SetWebLifecycleStateParams{State: state})
	check(s.t, err)
}

func TestChatHasNoGapWhenANodeWithoutValkeyStops(t *testing.T) {
	t.Parallel()
	for _, provider := range []string{"static", "gossip"} {
		t.Run(provider, func(t *testing.T) {
			t.Parallel()
			s := startChatSite(t, "AQUIFER_CLUSTER_PROVIDER="+provider)
			converse := func() {
				s.awaitConnected()
				s.ask(10, 0, 1)
				s.awaitTokens(10, patience)
			}
			converse()
			check(t, s.nodes[1].Terminate(patience))
			<-time.After(40 * time.Second)
			converse()
			s.nodes[1].start(t)
			s.awaitReady(s.nodes[1])
			s.network.changes.Add(1) // each chat must find its transcript again
			converse()
		})
	}
}

func TestChatKeepsASlowLink(t *testing.T) {
	t.Parallel()
	s := startChatSite(t)
	before := s.run("")
	s.network.bytesPerSecond.Store(4000)
	s.ask(1, 0, 50_000) // about 30 s in each direction
	for i, c := range s.awaitTokens(1, patience) {
		if c.Retries != before[i].Retries {
			t.Errorf("chat %d reconnected %d times", i, c.Retries-before[i].Retries)
		}
	}
}
