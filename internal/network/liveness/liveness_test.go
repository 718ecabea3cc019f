package liveness

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

// watched is a Monitor with one peer.
type watched struct {
	Monitor
	peer                 Peer
	resumesAt            atomic.Int64 // in Unix ns
	probes, silent, lose atomic.Int64
}

func withPeer(t *testing.T, test func(t *testing.T, w *watched)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := &watched{peer: Peer{ID: "b"}}
		go w.Run(t.Context(), Config{Peers: func() []Peer { return []Peer{w.peer} }, Probe: w.probe, Silent: func(Peer) { w.silent.Add(1) }})
		time.Sleep(Tick + time.Millisecond)
		w.Responded(w.peer)
		test(t, w)
	})
}

func (w *watched) probe(ctx context.Context, _ Peer) bool {
	if w.probes.Add(1) <= w.lose.Load() {
		<-ctx.Done()
		return false
	}
	return ctxtime.Sleep(ctx, time.Until(time.Unix(0, w.resumesAt.Load())))
}

func (w *watched) freeze(d time.Duration) { w.resumesAt.Store(time.Now().Add(d).UnixNano()) }

// wait returns how long a request without a response stays open, up to limit.
func (w *watched) wait(k Kind, limit time.Duration) time.Duration {
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)
	r, start := w.Watch(w.peer, k, cancel), time.Now()
	defer w.Unwatch(r)
	r.Stall.Begin()
	ctxtime.Sleep(ctx, limit)
	return time.Since(start).Round(Tick)
}

func TestOnlyARepeatableRequestEndsSoon(t *testing.T) {
	for kind, want := range map[Kind]time.Duration{Repeatable: 2 * time.Second, Patient: longPause, Once: 10500 * time.Millisecond} {
		withPeer(t, func(t *testing.T, w *watched) {
			w.freeze(time.Hour)
			if took := w.wait(kind, time.Minute); took != want {
				t.Errorf("kind %d ended after %v, want %v", kind, took, want)
			}
		})
	}
}

func TestSlowResponseAndALostProbeAreNoSilence(t *testing.T) {
	withPeer(t, func(t *testing.T, w *watched) {
		w.lose.Store(1)
		if took := w.wait(Repeatable, time.Minute); took != time.Minute {
			t.Errorf("the request ended after %v", took)
		}
	})
}

func TestNewRequestWaitsForTheVerdictOnAnIdlePeer(t *testing.T) {
	for frozen, want := range map[time.Duration]error{3400 * time.Millisecond: nil, time.Hour: ErrSilent} {
		withPeer(t, func(t *testing.T, w *watched) {
			w.freeze(frozen)
			time.Sleep(3 * time.Second)
			start := time.Now()
			err := w.Admit(t.Context(), w.peer)
			if took := time.Since(start); !errors.Is(err, want) || took == 0 || took > time.Second {
				t.Errorf("frozen for %v: %v after %v", frozen, err, took)
			}
			if err := w.Admit(WithKind(t.Context(), Probe), w.peer); err != nil {
				t.Errorf("a probe got %v", err)
			}
		})
	}
}

func TestPeerThatKeepsPausingIsSilentOnlyOnce(t *testing.T) {
	withPeer(t, func(t *testing.T, w *watched) {
		const pause = 3 * time.Second
		for i := range 20 {
			w.freeze(pause)
			if aborted := w.wait(Repeatable, pause) < pause; aborted != (i == 0) {
				t.Errorf("pause %d: aborted is %t", i, aborted)
			}
			time.Sleep(10 * time.Second)
		}
		time.Sleep(5 * time.Minute)
		w.freeze(pause)
		if w.wait(Repeatable, pause) == pause {
			t.Error("the pauses are never forgotten")
		}
	})
}

func TestOutageEndsWithAResponseAndTeachesNoPatience(t *testing.T) {
	withPeer(t, func(t *testing.T, w *watched) {
		w.freeze(time.Minute)
		if time.Sleep(time.Minute + Tick); w.Silent(w.peer) || w.silent.Load() == 0 {
			t.Errorf("silent is %t after %d reports", w.Silent(w.peer), w.silent.Load())
		}
		w.freeze(time.Minute)
		if took := w.wait(Repeatable, time.Minute); took > 2*time.Second {
			t.Errorf("the next outage took %v to find", took)
		}
	})
}

func TestPeerThatRespondsToPollsGetsNoProbes(t *testing.T) {
	withPeer(t, func(t *testing.T, w *watched) {
		for range 30 {
			time.Sleep(2 * time.Second)
			w.Responded(w.peer)
		}
		if n := w.probes.Load(); n > 0 {
			t.Errorf("%d probes", n)
		}
	})
}

func TestStarvedNodeIsSlowToBlameItsPeer(t *testing.T) {
	var m Monitor
	var took time.Duration
	for p := (Peer{ID: "b"}); !m.Silent(p) && took < time.Hour; took += Tick {
		m.tick([]Peer{p}, false)
	}
	if took < 10*time.Second || took > 20*time.Second {
		t.Errorf("the peer is silent after %v", took)
	}
}
