package replication

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"time"

	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// valkeyPlace implements Place and sharedPlace.
type valkeyPlace struct{ r *Valkey }

func (valkeyPlace) Name() string { return "valkey" }

func (p valkeyPlace) hasRegions() bool { return p.r.settings.Region != "" }

func (p valkeyPlace) Renew(ctx context.Context, l Lease) (Renewal, error) {
	r := p.r
	got, err := r.runAndWait(ctx, r.link, r.settings.WaitReplicas, r.scripts.renew, l.Token, strconv.FormatInt(l.LastRenewal, 10),
		strconv.FormatInt(r.staleAfter(), 10), l.Predecessor, r.settings.Cluster, l.Checkpoints, r.settings.Address, r.codec.keyIDs())
	switch {
	case hasCode(err, "SUPERSEDED"):
		return Renewal{}, ErrSuperseded
	case hasCode(err, "WAITING"):
		return Renewal{}, fmt.Errorf("%w, and is asked to stop", ErrInUse)
	case hasCode(err, "FOREIGN"):
		return Renewal{}, fmt.Errorf("a running node with other settings has the ID %q in the group %q (%w); %w",
			r.cfg.NodeID, r.settings.Group, err, ErrOtherCluster)
	case err != nil:
		return Renewal{}, err
	}
	renewal, err := parseRenewal(got.reply)
	if err != nil {
		return renewal, err
	}
	renewal.unconfirmed = !got.confirmed
	if renewal.Fresh && renewal.hasRecords && !l.Continues(renewal.Checkpoints) {
		r.lacksRecords.Store(true)
	}
	renewal.lacksRecords = r.lacksRecords.Load()
	renewal.mayEvict = r.checkMemory(ctx, renewal.Fresh)
	return renewal, nil
}

func parseRenewal(reply valkey.ValkeyMessage) (p Renewal, err error) {
	parts, err := reply.ToArray()
	if err != nil || len(parts) != 4 {
		return p, fmt.Errorf("unexpected reply to a renewal: %s", reply.String())
	}
	n, err := parts[0].AsIntSlice()
	if err != nil || len(n) != 9 {
		return p, fmt.Errorf("unexpected reply to a renewal: %s", reply.String())
	}
	p = Renewal{
		Now: n[0], Fresh: n[1] == 1, Full: n[2] == 1, wanted: n[3] == 1, Inbox: int(n[4]), Taken: int(n[5]),
		Counters: [2]int64(n[6:]), hasRecords: n[8] == 1,
	}
	p.Checkpoints, _ = parts[2].ToString()
	p.renewedAt, err = parts[1].AsIntMap()
	keepers, _ := parts[3].AsStrSlice()
	p.goneKeepers = slices.DeleteFunc(keepers, func(node string) bool { return p.renewedAt[node] != 0 })
	return p, err
}

func (p valkeyPlace) Release(ctx context.Context, l Lease) error {
	_, err := p.r.run(ctx, p.r.scripts.release, l.Token, l.Checkpoints)
	return err
}

// Write sends a large copy on a connection of its writer's own, because the server may close that.
func (p valkeyPlace) Write(ctx context.Context, b Batch) ([]Outcome, bool, error) {
	r, l := p.r, p.r.link
	if b.Writes[0].Size() > batchBytes && b.Writer != bequest {
		l = r.largeLinks[b.Writer]
		pinging, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		_ = l.Connect(pinging) // replaces a connection that the server has closed since the last copy
	}
	writer := [...]string{Inserter: "insert", Updater: "update", bequest: "bequest"}[b.Writer]
	args := make([]string, 0, 8+12*len(b.Writes))
	args = append(args, b.Token, writer, strconv.FormatInt(b.After, 10), strconv.FormatInt(b.Counter, 10), r.codec.keyID(),
		strconv.FormatBool(r.memory.last.Load().isShort()), strconv.FormatBool(r.lacksRecords.Load()),
		strconv.FormatInt(r.staleAfter(), 10))
	for _, w := range b.Writes {
		args = w.appendTo(args)
	}
	// While the replicas are behind, only the renewals wait for them. A write that has not waited must not undo a
	// renewal's result.
	behind, replicas := r.state() == replicasBehind, r.settings.WaitReplicas
	if behind {
		replicas = 0
	}
	got, err := r.runAndWait(ctx, l, replicas, r.scripts.write, args...)
	switch {
	case hasCode(err, "NOLEASE"):
		return nil, false, ErrNoLease
	case err != nil:
		return nil, false, err
	case !got.confirmed:
		r.setState(replicasBehind, nil)
	}
	texts, err := got.reply.AsStrSlice()
	outcomes := make([]Outcome, len(texts))
	for i, text := range texts {
		outcomes[i] = Outcome(text)
	}
	return outcomes, got.confirmed && !behind, err
}

// appendTo appends the write's fields to the arguments of a script.
func (w Write) appendTo(args []string) []string {
	return append(args, string(w.Op), w.ID.String(), strconv.Itoa(w.Moves), strconv.FormatInt(w.Keep, 10), w.Key,
		valkey.BinaryString(w.Job), valkey.BinaryString(w.State), valkey.BinaryString(w.Payload), w.order,
		strconv.FormatInt(w.history.lasts, 10), strconv.FormatInt(w.history.recordKeep, 10),
		valkey.BinaryString(w.history.record))
}

func (p valkeyPlace) Inbox(ctx context.Context, handle func([]Copy) error) error {
	return p.r.eachPage(ctx, p.r.cfg.NodeID, handle)
}

func (p valkeyPlace) Restoring() bool {
	v := p.r.lease.view.Load()
	return v.Now == 0 || v.Inbox > 0
}

func (p valkeyPlace) Held(ctx context.Context) iter.Seq2[[]job.ID, error] {
	return func(yield func([]job.ID, error) bool) {
		for page, err := range p.r.scan(ctx, "ZSCAN", "held") {
			var ids []job.ID
			for pair := range slices.Chunk(page, 2) {
				id, _ := job.ParseID(pair[0]) // only the scripts write these values
				ids = append(ids, id)
			}
			if !yield(ids, err) {
				return
			}
		}
	}
}

func (p valkeyPlace) Taken(ctx context.Context) iter.Seq2[[]Version, error] {
	r := p.r
	return func(yield func([]Version, error) bool) {
		for page, err := range r.scan(ctx, "HSCAN", "taken") {
			var entries []Version
			for pair := range slices.Chunk(page, 2) {
				id, _ := job.ParseID(pair[0]) // only the scripts write these values
				moves, _ := strconv.Atoi(pair[1])
				entries = append(entries, Version{id, moves})
			}
			if len(entries) > 0 && r.settings.WaitReplicas > 0 {
				// This waits for Valkey's replicas, so that a failover cannot undo the takeover of a dropped job.
				err = errors.Join(err, r.renew(ctx))
			}
			if !yield(entries, err) {
				return
			}
		}
	}
}

func (p valkeyPlace) ClearTaken(ctx context.Context, entries []Version) error {
	var args []string
	for _, e := range entries {
		args = append(args, e.ID.String(), strconv.Itoa(e.Moves))
	}
	_, err := p.r.run(ctx, p.r.scripts.clearTaken, args...)
	return err
}

// Left reports whether another region has taken a job.
func (p valkeyPlace) Left(ctx context.Context, id job.ID) (bool, error) {
	if p.r.settings.Region == "" {
		return false, nil
	}
	left, err := p.r.count(ctx, p.r.scripts.left, id.String())
	return left == 1, err
}

func (p valkeyPlace) gave(ctx context.Context, peer string, jobs []Version) error {
	args := []string{p.r.cfg.NodeID}
	for _, j := range jobs {
		args = append(args, j.ID.String(), peer, strconv.Itoa(j.Moves))
	}
	_, err := p.r.run(ctx, p.r.scripts.move, args...)
	return err
}

func (p valkeyPlace) original(ctx context.Context, id job.ID) (store.Holder, error) {
	c, err := p.r.readCopy(ctx, p.r.scripts.original, id.String())
	switch {
	case errors.Is(err, store.ErrNotFound):
		return p.r.readRecord(ctx, id)
	case err != nil:
		return store.Holder{}, err
	}
	h := store.Holder{ID: id, Payload: c.Job.Request.Payload()}
	if c.Snapshot().KeyHold(time.Now().UnixMilli()) == job.KeyHeldForRepeats {
		h.OnlyRepeats, h.Fingerprint = true, c.Job.Request.Fingerprint()
	}
	return h, nil
}
