package transcript

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	// freshTime is how long an entry stays in any case, so that a client that keeps up receives it.
	freshTime = time.Second
	// unreadTime is the minimum of a result that nobody has read: as long as its job is kept by default.
	unreadTime = 72 * time.Hour
	// idleTime is how long after its last entry an empty transcript stays in any case, so that its clients can resume.
	idleTime = 10 * time.Minute
	// maxCuts is how many transcripts are trimmed at once.
	maxCuts = 64
	// maxFloor bounds Floor, so that transcripts leave a large volume to the data that fills it.
	maxFloor = 256 << 20
)

// Tenant identifies whose share of a store's room a transcript takes. With 0, the transcript is a tenant of its own.
type Tenant uint32

// TenantOf returns the tenant of a session: its user, or else the visitor, which may be empty. It has only 24 bits, so
// it does not identify a visitor's address.
func TenantOf(session, visitor string) Tenant {
	name := cmp.Or(UserOf(session), visitor)
	if name == "" {
		return 0
	}
	sum := sha256.Sum256([]byte(name))
	return Tenant(binary.BigEndian.Uint32(sum[:])>>8 + 1)
}

// Room is how many bytes a store's transcripts may take.
type Room struct {
	Bytes int64
	// ForMinimum, if it is more, applies to the entries that are within their minimum.
	ForMinimum int64
}

// Floor returns the room that transcripts keep in a volume or a Valkey of some size that other data fills. Dropping
// them too would free little, and what fills it may be temporary.
func Floor(capacity int64) int64 { return min(capacity/16, maxFloor) }

// Usage is what one transcript takes of a store.
type Usage struct {
	Key    Key
	Tenant Tenant
	// Bytes is the size of its entries, and Overhead that of the rest.
	Bytes, Overhead int64
	// Updated is the Unix millisecond of its last entry or of its start. It may be 0 unless Bytes is.
	Updated int64
	// Oldest is zero if there is no entry, or it must stay because a command waits for its backend.
	Oldest EntryUsage
}

// EntryUsage describes one entry of a Usage.
type EntryUsage struct {
	Seq               uint64
	Bytes, RecordedAt int64
	// Unread means that it is a result, and follows the position of MarkRead.
	Unread bool
}

// Cut drops the oldest entries of a transcript. It states a size and no amount, so nodes that share a store may repeat it.
type Cut struct {
	Key Key
	// Leave is the Usage.Bytes that must remain. Only the entry with the number First may be dropped in spite of it.
	Leave int64
	First uint64
	// Before is the Unix millisecond from which on entries stay, and UnreadBefore the same for unread results.
	Before, UnreadBefore int64
	// Whole deletes the transcript instead, if it has no entries and was updated before Before.
	Whole bool
}

// Drops reports whether the cut drops the oldest entry of a transcript of some size.
func (c *Cut) Drops(e EntryUsage, size int64) bool {
	return c.covers(e) && (e.Seq == c.First || size-e.Bytes >= c.Leave)
}

func (c *Cut) covers(e EntryUsage) bool {
	if e.Unread {
		return e.RecordedAt < c.UnreadBefore
	}
	return e.Seq != 0 && e.RecordedAt < c.Before
}

// CutFunc applies a Cut, or a bounded part of it, and returns the transcript's Usage afterwards.
type CutFunc func(context.Context, Cut) (Usage, error)

// MakeRoom trims a store's transcripts until they fit their room, and returns the bytes that it has freed. It changes all.
//
// An entry's minimum is ttl, and three days for a result that nobody has read. Entries go in this order:
//
//  1. Those beyond their minimum, and of these the unread results last.
//  2. Those within their minimum, again with the unread results last.
//
// In each step the largest tenants lose their oldest entries first. A tenant with more than a quarter of the room goes
// through all steps before any other loses an entry. One with less than a sixteenth of an equal share loses nothing.
//
// A transcript without entries still shows that it was trimmed. Such transcripts get a quarter of the room, beyond which
// the oldest are deleted.
func MakeRoom(ctx context.Context, all []Usage, room Room, ttl time.Duration, cut CutFunc) (freed int64, _ error) {
	t := trimmer{all: all, cut: cut, now: time.Now().UnixMilli(), forEmpty: room.Bytes / 4}
	before, tenants := TotalBytes(all), tenantsOf(all)
	old, oldUnread, fresh := t.ago(ttl), t.ago(max(ttl, unreadTime)), t.ago(freshTime)
	forMinimum := max(room.Bytes, room.ForMinimum)
	steps := []step{
		{room.Bytes, Cut{Before: old}},
		{room.Bytes, Cut{Before: old, UnreadBefore: oldUnread}},
		{forMinimum, Cut{Before: fresh, UnreadBefore: oldUnread}},
		{forMinimum, Cut{Before: fresh, UnreadBefore: fresh}},
	}
	for _, divisor := range []int64{4, 16 * int64(max(len(tenants), 1))} {
		for _, s := range steps {
			for more := true; more && ctx.Err() == nil; {
				more = t.apply(ctx, t.plan(tenants, s, s.room/divisor))
			}
		}
	}
	t.apply(ctx, t.planDeletions(TotalBytes(all)-forMinimum))
	return before - TotalBytes(all), cmp.Or(t.failure, ctx.Err())
}

// TotalBytes returns the size of some transcripts.
func TotalBytes(all []Usage) (total int64) {
	for i := range all {
		total += all[i].Bytes + all[i].Overhead
	}
	return total
}

// step is the entries that may be dropped while the transcripts exceed a room.
type step struct {
	room int64
	Cut
}

// tenant is a set of transcripts.
type tenant struct {
	transcripts []*Usage
	bytes       int64 // of their entries, at the last plan
}

func tenantsOf(all []Usage) (tenants []*tenant) {
	known := make(map[Tenant]*tenant)
	for i := range all {
		t := known[all[i].Tenant]
		if t == nil {
			t = new(tenant)
			tenants = append(tenants, t)
		}
		if all[i].Tenant != 0 {
			known[all[i].Tenant] = t
		}
		t.transcripts = append(t.transcripts, &all[i])
	}
	return tenants
}

// trimmer is the state of one MakeRoom.
type trimmer struct {
	all      []Usage
	cut      CutFunc
	now      int64
	forEmpty int64 // the room of the transcripts without entries
	failure  error
}

// plannedCut is a Cut and the Usage that it updates.
type plannedCut struct {
	Cut
	usage *Usage
}

func (t *trimmer) ago(d time.Duration) int64 { return t.now - d.Milliseconds() }

// emptyBytes returns the size of the transcripts without entries.
func (t *trimmer) emptyBytes() (total int64) {
	for i := range t.all {
		if t.all[i].Bytes == 0 {
			total += t.all[i].Overhead
		}
	}
	return total
}

// plan returns the next cuts of a step. They bring the largest tenants down by an eighth, but not below floor.
func (t *trimmer) plan(tenants []*tenant, s step, floor int64) (cuts []plannedCut) {
	excess := TotalBytes(t.all) - max(t.emptyBytes()-t.forEmpty, 0) - s.room
	if excess <= 0 {
		return nil
	}
	level := floor
	for _, one := range tenants {
		one.bytes = 0
		if !slices.ContainsFunc(one.transcripts, func(u *Usage) bool { return s.covers(u.Oldest) }) {
			continue
		}
		for _, u := range one.transcripts {
			one.bytes += u.Bytes
		}
		level = max(level, one.bytes/8*7)
	}
	largest := slices.DeleteFunc(slices.Clone(tenants), func(one *tenant) bool { return one.bytes <= level })
	slices.SortFunc(largest, func(a, b *tenant) int {
		x, y := a.transcripts[0], b.transcripts[0]
		older := cmp.Compare(x.Oldest.RecordedAt, y.Oldest.RecordedAt)
		return cmp.Or(cmp.Compare(b.bytes, a.bytes), older, bytes.Compare(x.Key[:], y.Key[:]))
	})
	for i := 0; i < len(largest) && excess > 0; i++ {
		own, expected := t.planTenant(largest[i], s.Cut, min(largest[i].bytes-level, excess))
		cuts = append(cuts, own...)
		excess -= expected
	}
	return cuts
}

// planTenant returns the cuts that take some bytes from a tenant, and the most that they will free. They reach only
// entries with three quarters of the oldest one's age, because another transcript may have the next older ones.
func (t *trimmer) planTenant(one *tenant, c Cut, wanted int64) (cuts []plannedCut, expected int64) {
	oldest := slices.DeleteFunc(slices.Clone(one.transcripts), func(u *Usage) bool { return !c.covers(u.Oldest) })
	slices.SortFunc(oldest, func(a, b *Usage) int { return cmp.Compare(a.Oldest.RecordedAt, b.Oldest.RecordedAt) })
	horizon := t.now - (t.now-oldest[0].Oldest.RecordedAt)/4*3
	c.Before, c.UnreadBefore = min(c.Before, horizon), min(c.UnreadBefore, horizon)
	for _, u := range oldest {
		if expected >= wanted || !c.covers(u.Oldest) {
			break
		}
		taken := min(max(wanted-expected, u.Oldest.Bytes), u.Bytes)
		c.Key, c.First, c.Leave = u.Key, u.Oldest.Seq, u.Bytes-taken
		cuts = append(cuts, plannedCut{c, u})
		expected += taken
		if c.Leave == 0 {
			expected += u.Overhead
		}
	}
	return cuts, expected
}

// planDeletions returns the cuts that free up to excess bytes of the empty transcripts that exceed their room.
func (t *trimmer) planDeletions(excess int64) (cuts []plannedCut) {
	idle := t.ago(idleTime)
	for i := range t.all {
		if u := &t.all[i]; u.Bytes == 0 && u.Overhead > 0 && u.Updated < idle {
			cuts = append(cuts, plannedCut{Cut{Key: u.Key, Whole: true, Before: idle}, u})
		}
	}
	slices.SortFunc(cuts, func(a, b plannedCut) int { return cmp.Compare(a.usage.Updated, b.usage.Updated) })
	n := 0
	for excess = min(excess, t.emptyBytes()-t.forEmpty); excess > 0 && n < len(cuts); n++ {
		excess -= cuts[n].usage.Overhead
	}
	return cuts[:n]
}

// apply makes some cuts, and reports whether there were any.
func (t *trimmer) apply(ctx context.Context, cuts []plannedCut) bool {
	var group errgroup.Group
	group.SetLimit(maxCuts)
	for _, c := range cuts {
		group.Go(func() error { return t.applyOne(ctx, c) })
	}
	t.failure = cmp.Or(t.failure, group.Wait())
	return len(cuts) > 0
}

// applyOne repeats a cut until it is complete. A transcript that fails or does not shrink gets no further cut.
func (t *trimmer) applyOne(ctx context.Context, c plannedCut) error {
	for u := c.usage; ; {
		after, err := t.cut(ctx, c.Cut)
		if err != nil || !c.Whole && after.Oldest.Seq == u.Oldest.Seq {
			u.Oldest = EntryUsage{}
			return err
		}
		*u = after
		if !c.Drops(u.Oldest, u.Bytes) {
			return nil
		}
	}
}
