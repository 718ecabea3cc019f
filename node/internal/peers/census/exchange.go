package census

import (
	"context"
	"errors"
	"net/http"
	"reflect"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
)

const (
	// Path is the route at which a node receives entries.
	Path = "/internal/cluster/census"
	// A node sends its own entry within a second of a change, and all entries once in each fullInterval.
	fullInterval = 10 * time.Second
	sendTimeout  = time.Second
)

// ServeHTTP serves Path.
func (t *Table) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	exchange.Serve(w, r, func(entries []Entry) ([]Entry, error) {
		t.add(entries...)
		return nil, nil
	})
}

// sent is what a peer has last been sent.
type sent struct {
	own    Entry
	fullAt time.Time
}

// share sends entries to the peers until ctx ends.
func (t *Table) share(ctx context.Context, peers exchange.Peers) {
	rounds := &exchange.Rounds[sent]{Peers: peers, Enabled: func() bool { return true }}
	rounds.Update = func(ctx context.Context, id string, last *sent) { t.update(ctx, peers, id, last) }
	_ = rounds.Run(ctx) // it returns nil
}

func (t *Table) update(ctx context.Context, peers exchange.Peers, id string, last *sent) {
	next := sent{t.Self(), last.fullAt}
	entries := []Entry{t.stamp(next.own)}
	if time.Since(last.fullAt) >= fullInterval {
		entries, next.fullAt = t.Entries(), time.Now()
	}
	if reflect.DeepEqual(next, *last) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	if _, err := exchange.Send(ctx, peers, id, Path, entries); err != nil && !errors.Is(err, errors.ErrUnsupported) {
		next.own = Entry{} // the next round repeats it
	}
	*last = next
}

// Flush sends all entries to all peers now.
func (t *Table) Flush(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	entries := t.Entries()
	var sending sync.WaitGroup
	for _, peers := range []exchange.Peers{t.Members, t.Regions} {
		sending.Go(func() {
			exchange.AskAll(peers, func(id string) ([]Entry, error) { return exchange.Send(ctx, peers, id, Path, entries) })
		})
	}
	sending.Wait()
}
