package replication

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// takenBy is the peer to which a dropped job is offered, because the store deletes only offered jobs.
const takenBy = "(takeover)"

// dropTaken deletes the local jobs that other nodes have taken over. While the node is serving, a job that is running or offered to a
// peer stays listed until the next call.
func (r *Replicator) dropTaken(ctx context.Context, serving bool) error {
	offers := make(map[job.ID]store.Offered)
	for o, err := range r.cfg.Local.Offers(ctx) {
		if err != nil {
			return err
		}
		offers[o.Job.ID] = o
	}
	before, began, undropped := r.dropped.Load(), time.Now(), make(map[job.ID]bool)
	for page, err := range r.place.Taken(ctx) {
		if err == nil {
			d := drop{Replicator: r, serving: serving, offers: offers, undropped: undropped}
			err = d.apply(ctx, page)
		}
		if err != nil {
			return err
		}
	}
	r.lease.undropped.Store(&undropped)
	r.lease.checkedAt.Store(began.UnixMilli())
	if n := r.dropped.Load() - before; n > 0 {
		r.cfg.Logger.Warn("dropped jobs that another node has taken over, or whose copies have ended", "jobs", n)
	}
	return nil
}

// drop handles one page of the taken list.
type drop struct {
	*Replicator
	serving bool
	offers  map[job.ID]store.Offered
	work    []store.Handed // the jobs to delete
	locked  []job.ID

	undropped map[job.ID]bool
}

// apply drops the jobs of a page, and removes their entries.
func (d *drop) apply(ctx context.Context, page []Version) error {
	defer func() {
		for _, id := range d.locked {
			d.node.Scheduler.Unlock(id)
		}
	}()
	var settled []Version
	versions := make(map[job.ID]int)
	for _, entry := range page {
		versions[entry.ID] = entry.Moves
		if done, err := d.add(ctx, entry.ID, entry.Moves); err != nil {
			return err
		} else if done {
			settled = append(settled, entry)
		} else {
			d.undropped[entry.ID] = true
		}
	}
	offered, err := d.cfg.Local.Offer(ctx, takenBy, d.work)
	if err == nil {
		err = d.forget(ctx, takenBy, offered)
	}
	if err != nil {
		return err
	}
	for _, h := range offered {
		settled = append(settled, Version{h.Job.ID, versions[h.Job.ID]})
		if d.serving {
			d.node.Release(h)
		}
		d.updater.copied(h.Job.ID)
		delete(d.undropped, h.Job.ID)
	}
	d.dropped.Add(int64(len(offered)))
	if err := d.cfg.Local.Sync(ctx); err != nil { // a power cut must not bring back a job whose entry is gone
		return err
	}
	return d.place.ClearTaken(ctx, settled)
}

// add adds a job to those to delete if it is waiting and older than version. It reports whether the job needs nothing more.
func (d *drop) add(ctx context.Context, id job.ID, version int) (done bool, err error) {
	if d.serving {
		if !d.node.Scheduler.TryLock(id) {
			return false, nil
		}
		d.locked = append(d.locked, id)
	}
	s, err := d.cfg.Local.Get(ctx, id)
	if err != nil {
		return true, ignoreMovedOn(err)
	}
	h := store.NewHanded(s, nil)
	o, offered := d.offers[id]
	switch open := !s.State.Phase().Ended() && s.State.Open(); {
	case s.Job.Moves >= version:
		return true, nil
	case h.Finished():
		return true, d.deleteIfElsewhere(ctx, id)
	case offered && (!d.serving || o.Peer == takenBy):
		return true, d.forget(ctx, o.Peer, []store.Handed{o.Handed})
	case d.serving && (offered || open || !d.node.Withdraw(h)):
		return false, nil
	case open: // the previous process left the attempt open
		if err := d.cfg.Local.Join(ctx, id); err != nil {
			return false, ignoreMovedOn(err)
		}
		return d.add(ctx, id, version)
	}
	d.work = append(d.work, h)
	return false, nil
}

// deleteIfElsewhere deletes a finished job that another region has taken unfinished. Within a group the outcome wins, but that region
// never sees it. A client that repeats its cancellation must therefore reach that region's job.
func (d *drop) deleteIfElsewhere(ctx context.Context, id job.ID) error {
	left, err := d.place.Left(ctx, id)
	if deleter, ok := d.cfg.Local.(store.Deleter); ok && left {
		return deleter.Delete(ctx, []job.ID{id})
	}
	return err
}

func (d *drop) forget(ctx context.Context, peer string, work []store.Handed) error {
	if left := d.node.Left; left != nil && d.serving {
		defer left(work)
	}
	return d.cfg.Local.Forget(ctx, peer, work)
}

func ignoreMovedOn(err error) error {
	if store.MovedOn(err) {
		return nil
	}
	return err
}
