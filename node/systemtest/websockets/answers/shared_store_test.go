package answers_test

import (
	"log/slog"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/websocket"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/pebblelog"
)

// sharedStore returns a store that several servers use as they would a Valkey, but in virtual time.
func (w *world) sharedStore() transcript.Store {
	store := pebblelog.New(pebblelog.Config{
		Dir: "/ws", FS: vfs.NewMem(), Retention: transcript.Retention{MaxEntries: 10000, TTL: time.Hour}, Logger: slog.New(slog.DiscardHandler),
	})
	done := make(chan error)
	go func() { done <- store.Run(w.t.Context()) }()
	w.t.Cleanup(func() { <-done })
	return store
}

// server starts a server that is in no cluster.
func (w *world) server(host string, cfg websocket.Config) *websocket.Server {
	cfg.SharedStore, cfg.Dial = true, w.Net.Machine(host).Process().Dial
	s := websocket.New(cfg)
	w.serve(host, s)
	w.hosts = append(w.hosts, host)
	w.t.Cleanup(func() { <-s.Shutdown(0, 0) })
	return s
}

func TestServerOutsideAClusterFinishesAnAnswerOnlyIfItsClientFindsAnother(t *testing.T) {
	for _, alone := range []bool{false, true} {
		run(t, func(t *testing.T, w *world) {
			deadline := time.Now().Add(time.Minute)
			cfg := websocket.Config{Store: w.sharedStore(), AnswerDeadline: func() (time.Time, bool) { return deadline, false }}
			a := w.server("a.test", cfg)
			if !alone {
				w.server("b.test", cfg)
			}
			u := w.user("s").connect()
			u.ask(30, time.Second)
			u.leave()
			u.connect() // a follower at the same server proves nothing
			time.Sleep(time.Second)
			start := time.Now()
			<-a.Shutdown(5*time.Second, 3*time.Second)
			if !alone {
				time.Sleep(time.Second)
				u.expect(tokens(30, "server_draining")...)
			} else if took := time.Since(start); took > 5100*time.Millisecond {
				t.Errorf("the shutdown took %v", took)
			}
		})
	}
}
