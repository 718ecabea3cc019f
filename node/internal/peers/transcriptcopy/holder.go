package transcriptcopy

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/pebblelog"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

const (
	// wardPrefix starts the name of a ward's directory. Any other in HolderConfig.Disk.Dir is being deleted.
	wardPrefix = "ward-"
	// quietTime is the silence after which a ward may have died.
	quietTime = 3 * heartbeat
	// countInterval is how often the copies are counted again, because some expire.
	countInterval = 10 * time.Minute
)

var errStopped = errors.New("the node is stopping")

// HolderConfig configures a Holder.
type HolderConfig struct {
	NodeID string
	// Disk is the configuration of each ward's store, except that Dir is their parent. It has an FS.
	Disk    pebblelog.Config
	Members exchange.Peers
	// Room returns the disk space that all copies may take now.
	Room   func() int64
	Logger *slog.Logger
}

// Holder keeps the copies of other nodes' transcripts.
type Holder struct {
	HolderConfig
	// Adopt makes some copies this node's transcripts, and removes them from their store. It must be set before Run.
	Adopt func(ctx context.Context, from *Store, group []transcriptmove.Copy) error

	loaded  chan struct{} // closed once the stores of an earlier process are open
	sealed  chan struct{} // signals that a takeover has begun
	running sync.WaitGroup

	mu      sync.Mutex // guards the fields below
	stores  map[string]*Store
	stopped bool
}

// NewHolder returns a Holder. It starts nothing.
func NewHolder(c HolderConfig) *Holder {
	return &Holder{
		HolderConfig: c, loaded: make(chan struct{}), sealed: make(chan struct{}, 1), stores: make(map[string]*Store),
	}
}

// Run keeps the stores open and within their room, and finishes takeovers, until ctx ends.
func (h *Holder) Run(ctx context.Context) error {
	defer h.stop()
	h.load(ctx)
	close(h.loaded)
	for {
		for _, s := range h.all() {
			h.maintain(ctx, s)
		}
		h.makeRoom(ctx)
		select {
		case <-h.sealed:
		case <-time.After(tick):
		case <-ctx.Done():
			return nil
		}
	}
}

func (h *Holder) load(ctx context.Context) {
	names, err := h.Disk.FS.List(h.Disk.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		h.Logger.WarnContext(ctx, "cannot list the copies of transcripts", "error", err)
	}
	for _, name := range names {
		escaped, isWard := strings.CutPrefix(name, wardPrefix)
		ward, err := url.QueryUnescape(escaped)
		if !isWard || err != nil {
			_ = h.Disk.FS.RemoveAll(h.Disk.FS.PathJoin(h.Disk.Dir, name)) // the next start tries again
			continue
		}
		h.mu.Lock()
		s := h.open(ward)
		h.mu.Unlock()
		s.count.Store(1) // a store that cannot be read is not an empty one
		if state, err := s.target.State(ctx); err == nil {
			s.sealed.Store(state.Sealed)
			_, _ = s.list(ctx) // the store logs its own failures
		}
	}
}

// open starts the store of a ward. The caller holds h.mu.
func (h *Holder) open(ward string) *Store {
	c := h.Disk
	c.Dir = h.dirOf(wardPrefix, ward)
	log := pebblelog.New(c)
	ctx, cancel := context.WithCancel(context.Background())
	closed := make(chan struct{})
	s := &Store{Catalog: log, Ward: ward, log: log, target: log.Target(), busy: make(chan struct{}, 1), close: func() {
		cancel()
		<-closed
	}}
	h.running.Go(func() {
		defer close(closed)
		_ = log.Run(ctx) // it fails only to close, after every confirmed write was synced
	})
	h.stores[ward] = s
	return s
}

func (h *Holder) dirOf(prefix, ward string) string {
	return h.Disk.FS.PathJoin(h.Disk.Dir, prefix+url.QueryEscape(ward))
}

func (h *Holder) stop() {
	h.mu.Lock()
	h.stopped = true
	h.mu.Unlock()
	for _, s := range h.all() {
		s.close()
	}
	h.running.Wait()
}

func (h *Holder) all() []*Store {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Collect(maps.Values(h.stores))
}

// Stores returns the store of each ward.
func (h *Holder) Stores(ctx context.Context) ([]*Store, error) {
	if !chans.Await(ctx, h.loaded) {
		return nil, ctx.Err()
	}
	return h.all(), nil
}

// storeOf returns the store of a ward. It returns nil if there is none, unless it is to create one.
func (h *Holder) storeOf(ctx context.Context, ward string, create bool) (*Store, error) {
	if !chans.Await(ctx, h.loaded) {
		return nil, ctx.Err()
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	switch s := h.stores[ward]; {
	case h.stopped:
		return nil, errStopped
	case s != nil || !create:
		return s, nil
	}
	s := h.open(ward)
	s.hear()
	return s, nil
}

// maintain continues a takeover, counts the copies, and removes a store that nothing needs.
func (h *Holder) maintain(ctx context.Context, s *Store) {
	if s.adopting() {
		if err := h.adopt(ctx, s); err != nil && ctx.Err() == nil {
			h.warn(ctx, s, err)
		}
		return
	}
	countedAt := time.UnixMilli(s.countedAt.Load())
	changed := countedAt.Before(s.heard().Add(quietTime))
	if due := time.Since(countedAt) >= countInterval || (s.quiet() && changed); !due {
		return
	}
	if copies, err := s.list(ctx); err == nil && len(copies) == 0 && !s.hasTraces(ctx) {
		_ = h.removeIf(ctx, s, s.quiet) // the next count tries again
	}
}

func (h *Holder) warn(ctx context.Context, s *Store, err error) {
	if _, due := s.warnings.Allow(time.Minute); due {
		h.Logger.WarnContext(ctx, "cannot take over transcripts yet", "node", s.Ward, "error", err)
	}
}

// removeIf deletes a store if a condition holds once nothing else uses it.
func (h *Holder) removeIf(ctx context.Context, s *Store, holds func() bool) error {
	return s.exclusive(ctx, func() error {
		if !holds() {
			return nil
		}
		s.close()
		s.removed = true
		// A database that is half deleted would not open. A failure leaves a whole one, which its ward then audits.
		doomed := h.dirOf("removed-", s.Ward)
		err := errors.Join(h.Disk.FS.RemoveAll(doomed), h.Disk.FS.Rename(h.dirOf(wardPrefix, s.Ward), doomed))
		h.mu.Lock()
		delete(h.stores, s.Ward)
		h.mu.Unlock()
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return errors.Join(err, h.Disk.FS.RemoveAll(doomed))
	})
}

// Held implements holder.Companion.
func (h *Holder) Held(ward string) int {
	if !chans.Poll(h.loaded) {
		return 1
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if s := h.stores[ward]; s != nil {
		return int(s.count.Load())
	}
	return 0
}

// Count returns the number of all copies.
func (h *Holder) Count() (n int64) {
	for _, s := range h.all() {
		n += s.count.Load()
	}
	return n
}

// Found is a copy that a session may have to wait for.
type Found struct {
	transcriptmove.Copy
	Ward string
	// Adopting means that this node is taking it over. The Version is the one that it will have.
	Adopting bool
}

// Find returns the copies of some transcripts, except those of wards that are known to run.
func (h *Holder) Find(ctx context.Context, keys []transcript.Key) (all []Found, _ error) {
	stores, err := h.Stores(ctx)
	for _, s := range stores {
		adopting := s.adopting()
		if len(keys) == 0 || s.adopted.Load() || !(adopting || s.quiet()) {
			continue
		}
		found, _ := s.target.Find(ctx, keys) // a broken store of copies must not hide the node's own transcripts
		for _, c := range found {
			if adopting {
				c.Version, c.Moving = c.TakenBy(h.NodeID), true
			}
			if !c.Left {
				all = append(all, Found{Copy: c, Ward: s.Ward, Adopting: adopting})
			}
		}
	}
	return all, err
}

// Delete deletes every copy of a transcript, and reports whether there was one. It must precede the deletion from the
// node's own store, to which a takeover may be moving it.
func (h *Holder) Delete(ctx context.Context, key transcript.Key) (found bool, _ error) {
	stores, err := h.Stores(ctx)
	for _, s := range stores {
		deleted, failure := s.Delete(ctx, key)
		found, err = found || deleted, errors.Join(err, failure)
	}
	return found, err
}
