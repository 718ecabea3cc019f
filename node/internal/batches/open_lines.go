package batches

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
)

const (
	// maxOpen is how many lines of a batch are unfinished jobs at most. It is above the concurrency of any one target, and bounds
	// what a cancellation or a handoff has to move.
	maxOpen = batchwire.MaxOpenLines
	// openStep is how many lines are opened at a time.
	openStep = 256
	// reviewInterval is how often a driver looks at all open lines. Only a line that a takeover has removed needs that.
	reviewInterval = 30 * time.Second
)

// review looks at the open lines for which no notice of their end may come. It cancels those of a cancelled batch, and withdraws
// those that no longer go where the route does.
func (d *driver) review(ctx context.Context) error {
	d.checkToken(ctx)
	lines, previous := d.unseen, d.destination
	d.destination = d.resolve()
	if d.CancellingAt != 0 || d.destination.address != previous.address || time.Since(d.reviewedAt) >= reviewInterval {
		lines, d.reviewedAt = d.Open.numbers(), time.Now()
	}
	d.unseen, d.stale, d.absent = nil, nil, false
	if err := d.inspect(ctx, lines, query{CancelLines: d.CancellingAt != 0}); err != nil {
		return err
	}
	return d.withdrawStale(ctx)
}

// advance counts the lines that have finished on this node, and submits the next ones.
func (d *driver) advance(ctx context.Context) error {
	d.mu.Lock()
	finished := d.finished
	d.finished = nil
	d.mu.Unlock()
	d.checkToken(ctx) // a revocation may have ended those lines
	if err := d.inspect(ctx, finished, query{}); err != nil {
		return err
	}
	if d.destination.err != nil && !d.stopped() {
		return d.destination.err
	}
	needsLines := d.Next < d.Lines && len(d.missing) == 0 && !d.stopped()
	if needsLines && d.Open.size()+openStep <= maxOpen {
		from, to := d.Next, min(d.Next+openStep, d.Lines)
		d.Open.extend(from, to)
		d.Next, d.missing = to, appendRange(nil, from, to)
	}
	if len(d.missing) == 0 || !d.stopped() && !d.service.hasSpace(ctx, d.Owner.User) {
		return nil
	}
	if err := d.save(ctx); err != nil {
		return err
	}
	chans.Notify(d.wake) // there may be room for more
	return d.submitMissing(ctx)
}

// inspect counts those of the given open lines that have ended, and notes those that this node does not have. It sends q with
// their keys.
func (d *driver) inspect(ctx context.Context, lines []int, q query) error {
	lines = slices.DeleteFunc(lines, func(n int) bool { return !d.Open.has(n) })
	slices.Sort(lines)
	lines = slices.Compact(lines)
	defer func() { d.unseen = append(d.unseen, lines...) }() // those that an error has left
	for len(lines) > 0 {
		q.Keys = d.lineKeys(lines[:min(len(lines), maxQueryKeys)])
		found, err := d.service.lookUp(ctx, q)
		if err != nil && !errors.Is(err, errPeer) { // if a silent peer has a line, the intake does not accept it again
			return err
		}
		for _, line := range found {
			if err := d.note(ctx, lines[0], line); err != nil {
				return err
			}
			lines = lines[1:]
		}
	}
	return nil
}

// note applies what a lookup has found of the open line n.
func (d *driver) note(ctx context.Context, n int, line located) error {
	switch {
	case line.Job == nil && d.awaits(n):
		d.unseen, d.absent = append(d.unseen, n), true
	case line.Job == nil:
		if at, found := slices.BinarySearch(d.missing, n); !found {
			d.missing = slices.Insert(d.missing, at, n)
		}
	case line.State.Phase().Ended():
		if err := d.countResult(ctx, d.resultOf(n, line.Snapshot)); err != nil {
			return err
		}
		d.Open.remove(n)
	default:
		d.noteUnfinished(n, line)
	}
	return nil
}

// noteUnfinished has the next review look at a line again if it is on another node, or goes to an earlier destination.
func (d *driver) noteUnfinished(n int, line located) {
	stale := addressOf(&line.Job.Request) != d.destination.address && !d.stopped()
	if stale && !line.State.Open() {
		d.stale = append(d.stale, n)
	}
	if stale || !line.local {
		d.unseen = append(d.unseen, n)
	}
	if !line.local {
		d.extendWait()
	}
}

// countResult adds a line's result to the progress.
func (d *driver) countResult(ctx context.Context, r *result) error {
	var size byteCounter
	found, err := d.service.writeResult(ctx, &size, r)
	if err != nil {
		return err
	}
	d.count(r, int64(size), found)
	d.countedAt = time.Now()
	return nil
}
