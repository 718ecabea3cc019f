package fleet

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
	"github.com/aquifer-fleet/aquifer/internal/wire/fleetwire"
)

// rosterWorld is one roster, whose entries the test renews itself.
type rosterWorld struct {
	t      *testing.T
	server *valkeytest.Server
	conn   *link.Link
	now    time.Time
}

func (w *rosterWorld) start(prefix string, secrets ...string) *Roster {
	r := &Roster{
		Target: link.Target{URL: w.server.URL()}, Key: w.t.Name(), Logger: slog.New(slog.DiscardHandler),
		Self: RosterEntry{Node: "ord-1", Prefixes: []string{prefix}}, Secrets: func() []string { return secrets },
	}
	w.faults(r)
	return r
}

// faults renews a node's entry, and returns its faults.
func (w *rosterWorld) faults(r *Roster) string {
	if err := r.renew(w.t.Context(), w.conn, r.entry(w.now)); err != nil {
		w.t.Fatal(err)
	}
	var f fleetwire.Findings
	r.Diagnose(&f)
	return strings.Join(f.Faults, "\n")
}

func (w *rosterWorld) want(r *Roster, fault bool) {
	w.t.Helper()
	if got := w.faults(r); strings.Contains(got, "AQUIFER_FLEET_NAME") != fault {
		w.t.Errorf("got the faults %q, want one: %v", got, fault)
	}
}

func (w *rosterWorld) entries() []string {
	entries, _ := w.server.Do("ZRANGE", w.t.Name(), "0", "-1").AsStrSlice()
	return entries
}

// pass makes the entries and the nodes older.
func (w *rosterWorld) pass(d time.Duration, running ...*Roster) {
	for _, entry := range w.entries() {
		w.server.Do("ZINCRBY", w.t.Name(), fmt.Sprint(-d.Milliseconds()), entry)
	}
	for _, r := range running {
		r.firstRenewal -= d.Milliseconds()
	}
	w.now = w.now.Add(d)
}

func TestRoster(t *testing.T) {
	server := valkeytest.Start(t)
	conn, err := link.New(link.Config{Target: link.Target{URL: server.URL()}, Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	for name, run := range map[string]func(*rosterWorld){
		"both fleets report the other until it crashes": func(w *rosterWorld) {
			a, b := w.start("p:", "secret of a"), w.start("p:", "secret of b")
			w.want(a, true)
			w.want(b, true)
			if stored := strings.Join(w.entries(), ""); strings.Contains(stored, "secret") {
				w.t.Errorf("Valkey has a secret: %s", stored)
			}
			w.pass(rosterTTL, a)
			w.want(a, false)
		},
		"a node that stops removes its entry": func(w *rosterWorld) {
			a, b := w.start("p:", "a"), w.start("p:", "b")
			ctx, stop := context.WithCancel(w.t.Context())
			b.Logger = slog.New(slog.NewTextHandler(onWrite(stop), nil)) // it logs a's entry after a renewal
			w.want(a, true)
			if err := b.Run(ctx); err != nil {
				w.t.Fatal(err)
			}
			w.want(a, false)
		},
		"other prefixes separate two fleets": func(w *rosterWorld) {
			a, _ := w.start("p:", "a"), w.start("q:", "b")
			w.want(a, false)
		},
		"one common secret is enough": func(w *rosterWorld) {
			a, _ := w.start("p:", "old", "new"), w.start("p:", "new")
			w.want(a, false)
		},
		"nodes without secrets are one fleet": func(w *rosterWorld) {
			a, _ := w.start("p:"), w.start("p:")
			w.want(a, false)
			w.start("p:", "secret")
			w.want(a, true)
		},
		"a crashed predecessor is no other fleet": func(w *rosterWorld) {
			w.start("p:", "old")
			w.pass(time.Second)
			w.want(w.start("p:", "new"), false)
		},
		"a rotation may be faster than the renewals": func(w *rosterWorld) {
			a, b := w.start("p:", "old"), w.start("p:", "old")
			b.Self.Node = "ord-2"
			w.want(b, false)
			a.Secrets = func() []string { return []string{"new"} }
			w.want(a, false)
			w.pass(2*fingerprintMemory, a, b)
			w.want(b, false)
			w.want(a, true) // b has kept the old secret
		},
	} {
		t.Run(name, func(t *testing.T) { run(&rosterWorld{t, server, conn, time.Now()}) })
	}
}

// onWrite is a writer that calls a function.
type onWrite func()

func (f onWrite) Write(p []byte) (int, error) {
	f()
	return len(p), nil
}
