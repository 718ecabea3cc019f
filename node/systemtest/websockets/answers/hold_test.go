package answers_test

import (
	"errors"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/websocket/client"
)

func TestAnswerIsRecordedWhileTheClientSleeps(t *testing.T) {
	for name, c := range map[string]struct {
		hold            int
		interval, sleep time.Duration
		want            []string
	}{
		"two minutes":                {60, 250 * time.Millisecond, 2 * time.Minute, tokens(500)},
		"at most ten minutes":        {60, 45 * time.Second, 11 * time.Minute, tokens(13, "grace_expired")},
		"until a minute of silence":  {60, 70 * time.Second, 2 * time.Minute, tokens(0, "grace_expired")},
		"a configured hold is fixed": {30, 10 * time.Second, time.Minute, tokens(3, "grace_expired")},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(_ *testing.T, w *world) {
				w.node("a", func(cfg *node.Config) { cfg.WebSocket.HoldSeconds = c.hold })
				u := w.user("s").connect()
				u.ask(500, c.interval)
				u.leave()
				time.Sleep(c.sleep)
				u.connect()
				time.Sleep(10 * time.Second)
				u.expect(c.want...)
			})
		})
	}
}

func TestStalledClientDoesNotSlowItsBackend(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		w.node("a")
		u := w.user("s")
		u.stall = 20 * time.Second
		u.connect().Send(t.Context(), client.Command{Payload: []byte("[400,1,100000]")})
		time.Sleep(30 * time.Second)
		u.expect(tokens(400)...)
	})
}

func TestHoldsKeepNoClientWaiting(t *testing.T) {
	for backendLimit, oldestGets := range map[string][]string{"": tokens(1), "2": {"hold_limit"}} {
		run(t, func(_ *testing.T, w *world) {
			w.node("a", func(c *node.Config) { c.WebSocket.MaxUpstreamConnections = 2 })
			limit := func(c *client.Config) { c.Upstream += "?max=" + backendLimit }
			oldest, second, next := w.user("oldest", limit), w.user("second", limit), w.user("next", limit)
			for _, u := range []*user{oldest, second} {
				u.connect().ask(1, 7*time.Second)
				u.leave()
			}
			next.connect().ask(1, 0)
			next.expect("0")
			second.connect()
			time.Sleep(time.Second)
			oldest.connect()
			time.Sleep(10 * time.Second)
			second.expect("0")
			oldest.expect(oldestGets...)
		})
	}
}

func TestIdleHoldMakesWayBeforeAnOlderAnswer(t *testing.T) {
	run(t, func(_ *testing.T, w *world) {
		w.node("a")
		limit := func(c *client.Config) { c.Upstream += "?max=2" }
		answered, idle := w.user("answered", limit), w.user("idle", limit)
		answered.connect().ask(50, 200*time.Millisecond)
		answered.leave()
		idle.connect().ask(1, 0)
		idle.leave()
		w.user("next", limit).connect().ask(1, 0)
		time.Sleep(10 * time.Second)
		answered.connect()
		time.Sleep(time.Second)
		answered.expect(tokens(50)...)
	})
}

func TestSessionContinuesAfterItsBackendHasRefusedTheCredentials(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		w.node("a")
		u := w.user("s")
		for _, code := range []int{4401, 4403} {
			u.connect().ask(code, 0)
			if closed, ok := errors.AsType[*client.CloseError](u.leave()); !ok || closed.Code != code {
				t.Fatalf("the run ended with %v, want code %d", u.leave(), code)
			}
		}
		u.connect().ask(1, 0)
		u.expect("backend_closed", "backend_closed", "0")
	})
}
