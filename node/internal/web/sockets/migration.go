package sockets

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/singleflight"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/ratelog"
	"github.com/aquifer-fleet/aquifer/internal/wire/fleetwire"
	"github.com/aquifer-fleet/aquifer/websocket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/pebblelog"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/valkeylog"
)

const (
	// parallelMoves lets the moves share the disk's syncs and Valkey's round trips.
	parallelMoves = 32
	// moveTimeout limits the move of one transcript, which outlasts the call that has asked for it.
	moveTimeout = 10 * time.Minute
	// After a round that could not move everything, the migration pauses for roundPause, or for roundFactor times the
	// round's duration if Valkey has no room.
	roundPause  = time.Second
	roundFactor = 100
	// valkeyOverhead approximates what a transcript takes in Valkey beside its entries, in bytes.
	valkeyOverhead = 5 << 10
)

// Migration is the Valkey store of a node whose disk has transcripts from before. It moves them there, the latest first.
// A call for one that is still on the disk moves it at once, and fails if that does.
//
// The background moves stop short of the point at which Valkey would trim, so a small Valkey costs no history.
type Migration struct {
	*valkeylog.Store
	Disk *pebblelog.Store
	// RemoveDisk deletes the files of Disk.
	RemoveDisk func() error
	NodeID     string
	Logger     *slog.Logger

	moves singleflight.Group
	stuck atomic.Int64 // the transcripts for which Valkey has no room
	done  atomic.Bool
}

// Active reports whether the disk may still have transcripts. A nil Migration is not active.
func (m *Migration) Active() bool { return m != nil && !m.done.Load() }

// Run runs Disk and moves its transcripts, until none is left or ctx ends.
func (m *Migration) Run(ctx context.Context) error {
	open, closeDisk := context.WithCancel(ctx)
	var disk errgroup.Group
	disk.Go(func() error { return m.Disk.Run(open) })
	m.done.Store(m.moveAll(ctx))
	closeDisk()
	if err := disk.Wait(); err != nil || m.Active() {
		return err
	}
	m.Logger.InfoContext(ctx, "moved the websocket transcripts from the disk to Valkey")
	if err := m.RemoveDisk(); err != nil { // the next start tries again
		m.Logger.WarnContext(ctx, "cannot remove the files of moved transcripts", "error", err)
	}
	return nil
}

// moveAll returns false if ctx has ended first.
func (m *Migration) moveAll(ctx context.Context) bool {
	var warnings ratelog.Limiter
	for pause := time.Duration(0); ctxtime.Sleep(ctx, pause); {
		began := time.Now()
		left, moved, err := m.moveSome(ctx)
		if err == nil && left == 0 {
			return true
		}
		m.stuck.Store(0)
		switch {
		case err != nil:
			pause = roundPause
		case moved == 0:
			m.stuck.Store(int64(left))
			pause, err = max(roundPause, roundFactor*time.Since(began)), transcript.ErrFull
		default:
			pause = 0
			continue
		}
		if _, due := warnings.Allow(time.Minute); due && ctx.Err() == nil {
			m.Logger.WarnContext(ctx, "websocket transcripts wait on the disk for their move to Valkey", "error", err)
		}
	}
	return false
}

// moveSome fills up to a quarter of Valkey's free room, because its sizes are estimates and other nodes may be moving too.
func (m *Migration) moveSome(ctx context.Context) (left, moved int, _ error) {
	free, err := m.FreeBytes(ctx)
	if err != nil {
		return 0, 0, err
	}
	all, err := m.Disk.Weigh(ctx)
	if err != nil {
		return 0, 0, err
	}
	slices.SortFunc(all, func(a, b transcript.Usage) int { return cmp.Compare(b.Updated, a.Updated) })
	var group errgroup.Group
	group.SetLimit(parallelMoves)
	var taken int64
	for _, u := range all {
		size := u.Bytes + valkeyOverhead
		if taken >= free/4 || taken+size > free/2 {
			continue
		}
		taken += size
		moved++
		group.Go(func() error { return m.arrive(ctx, u.Key) })
	}
	return len(all) - moved, moved, group.Wait()
}

// arrive returns nil once the disk no longer has a transcript.
func (m *Migration) arrive(ctx context.Context, key transcript.Key) error {
	if !m.Active() {
		return nil
	}
	onDisk, err := m.Disk.Stat(ctx, key)
	switch {
	case !m.Active(): // the disk may have closed meanwhile
		return nil
	case err != nil || onDisk.Epoch == 0:
		return err
	}
	select {
	case result := <-m.moves.DoChan(key.String(), func() (any, error) { return nil, m.move(ctx, key) }):
		return result.Err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (m *Migration) move(ctx context.Context, key transcript.Key) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), moveTimeout)
	defer cancel()
	h, err := m.Disk.Header(ctx, key)
	if err != nil || h.Epoch == 0 {
		return err
	}
	other, err := m.Store.ReadKey(ctx, key, protocol.Cursor{}, 1)
	if err != nil {
		return err
	}
	if err := m.Import(ctx, &h, m.Disk, websocket.SessionBeside(h.Session, h.Connections, other.Connections)); err != nil {
		return err
	}
	return m.Disk.Discard(ctx, key)
}

// Diagnose adds a fault while Valkey has no room for the rest.
func (m *Migration) Diagnose(f *fleetwire.Findings) {
	if n := m.stuck.Load(); n > 0 && m.Active() {
		f.Faultf("%d WebSocket transcripts stay on the disk of %s, because Valkey has no room for them. "+
			"Each moves when it is used, which trims others. Set or raise Valkey's maxmemory.", n, m.NodeID)
	}
}
