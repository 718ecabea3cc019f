package usage

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

const (
	copyInterval = time.Second
	// compareInterval is how often the last two days are compared, in case a node's previous process has added to their copies.
	compareInterval = 15 * time.Second
	// compareAllInterval is how often all days are compared while no loss of the copies is reported. Each day costs Valkey a command.
	compareAllInterval = 15 * time.Minute
	// reencryptInterval is how often the copies are checked for old keys, which nodes use until their turn in a rolling restart.
	reencryptInterval = 5 * time.Minute
	// copyBatch bounds the time for which one write occupies Valkey.
	copyBatch = 500
)

// Copies keeps rows outside the nodes, because a node with replication may have no persistent disk.
type Copies interface {
	// UsageVersions returns the version of each writer for each day from first to last.
	UsageVersions(ctx context.Context, first, last Day) (map[Day]map[uint64]uint64, error)
	// ReadUsage returns all rows of a writer, or none if they cannot be decrypted.
	ReadUsage(ctx context.Context, day Day, writer uint64) ([][]byte, error)
	// WriteUsage stores a writer's rows. It does nothing unless the writer's version is w.After.
	WriteUsage(ctx context.Context, w Write) error
	// ReencryptUsage encrypts the rows of the days from first to last with the current key.
	ReencryptUsage(ctx context.Context, first, last Day) error
	// LostSince reports whether copies may have been lost after a time in Unix ms.
	LostSince(at int64) bool
}

// Write takes the copies of a writer from the version After to Version.
type Write struct {
	Day                    Day
	Writer, After, Version uint64
	Rows                   map[uint64][]byte
	TTL                    time.Duration
}

// KeepCopies keeps the ledger and its copies equal until ctx ends. Replication reports an outage of Valkey, so errors are not logged.
func (l *Ledger) KeepCopies(ctx context.Context, copies Copies, hasRoutes func() bool) {
	var copied uint64
	var comparedAt, comparedAllAt time.Time
	for range ctxtime.Rounds(ctx, copyInterval) {
		added, empty := l.progress()
		if empty && !hasRoutes() {
			continue
		}
		now := time.Now()
		switch {
		case now.Sub(comparedAt) < compareInterval:
		case now.Sub(comparedAllAt) >= compareAllInterval, copies.LostSince(comparedAllAt.UnixMilli()):
			if l.CompareCopies(ctx, copies, now) == nil {
				copied, comparedAt, comparedAllAt = added, now, now
			}
		case l.compareCopies(ctx, copies, DayOf(comparedAt)-1, now) == nil:
			copied, comparedAt = added, now
		}
		if added == copied {
			continue
		}
		if _, err := l.writeCopies(ctx, copies, DayOf(now)-1, now); err == nil {
			copied = added
		}
	}
}

// KeepEncrypted moves the copies to the current encryption key until ctx ends, because usage outlasts a key rotation.
func (l *Ledger) KeepEncrypted(ctx context.Context, copies Copies) {
	for {
		now, wait := time.Now(), reencryptInterval
		if copies.ReencryptUsage(ctx, l.firstKept(now), DayOf(now)) != nil {
			wait = compareInterval
		}
		if !ctxtime.Sleep(ctx, wait) {
			return
		}
	}
}

// CompareCopies writes the rows that the copies lack, and reads those that the ledger lacks, starting with today's.
func (l *Ledger) CompareCopies(ctx context.Context, copies Copies, now time.Time) error {
	return l.compareCopies(ctx, copies, l.firstKept(now), now)
}

func (l *Ledger) compareCopies(ctx context.Context, copies Copies, from Day, now time.Time) error {
	copied, writeErr := l.writeCopies(ctx, copies, from, now) // a full Valkey can still be read
	mine := l.vectors(from)
	for _, day := range slices.Backward(slices.Sorted(maps.Keys(copied))) {
		for writer, version := range copied[day] {
			if version <= mine[day][writer] {
				continue
			}
			if err := l.makeRoom(ctx, now); err != nil && day < DayOf(now) {
				return err
			}
			if err := l.readCopies(ctx, copies, day, writer); err != nil {
				return err
			}
		}
	}
	return writeErr
}

func (l *Ledger) readCopies(ctx context.Context, copies Copies, day Day, writer uint64) error {
	values, err := copies.ReadUsage(ctx, day, writer)
	d := delta{Day: day}
	for _, value := range values {
		var r row
		if err := cbor.Unmarshal(value, &r); err != nil {
			l.corrupt.Raise(ctx, err, "day", day.String())
			continue
		}
		d.Rows = append(d.Rows, r)
	}
	slices.SortFunc(d.Rows, byVersion)
	l.merge([]delta{d})
	return err
}

// writeCopies writes the rows since from that the copies lack. It returns the versions that the copies had before.
func (l *Ledger) writeCopies(ctx context.Context, copies Copies, from Day, now time.Time) (map[Day]map[uint64]uint64, error) {
	from = max(from, l.firstKept(now))
	copied, err := copies.UsageVersions(ctx, from, DayOf(now))
	for day, mine := range l.vectors(from) {
		ttl := l.ttlOf(day, now)
		for writer, version := range mine {
			if after := copied[day][writer]; err == nil && version > after {
				err = l.writeRows(ctx, copies, Write{Day: day, Writer: writer, After: after, TTL: ttl})
			}
		}
	}
	return copied, err
}

func (l *Ledger) ttlOf(day Day, now time.Time) time.Duration {
	return time.Duration(day-l.firstKept(now)+1) * 24 * time.Hour
}

// writeRows completes w with the rows after w.After, and writes them.
func (l *Ledger) writeRows(ctx context.Context, copies Copies, w Write) error {
	rows, err := l.rowsOf(ctx, w.Day, func(r *row) bool { return r.ID.Writer == w.Writer && r.Version > w.After })
	if err != nil {
		return err
	}
	for batch := range slices.Chunk(slices.SortedFunc(maps.Values(rows), byVersion), copyBatch) {
		w.Rows = make(map[uint64][]byte, len(batch))
		for _, r := range batch {
			w.Rows[r.ID.Created], w.Version = encode(r), r.Version
		}
		if err := copies.WriteUsage(ctx, w); err != nil {
			return err
		}
		w.After = w.Version
	}
	return nil
}

func byVersion(a, b row) int { return cmp.Compare(a.Version, b.Version) }
