package valkeylog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// argSentAt is the index of the argument of append.lua by which an attempt becomes void.
const argSentAt = 14

type writerID struct{ session, name string }

// writer is what the store keeps between the appends of a writer that watches its transcript. Its one append in flight owns it.
type writer struct {
	session, channel string
	cipher           cipher
	keys             []string // those of common.lua, and the receipt
	shard            *shard
	permit           permit
	memory           memoryReport // of the last reply
	// contendedUntil keeps a server's appends from asking for permits after another writer has voided one, which costs a round trip.
	contendedUntil time.Time
}

func (s *Store) writerOf(id writerID) *writer {
	if w, ok := s.writers.Load(id); ok {
		return w.(*writer)
	}
	c := cipher{s.ring, transcript.KeyOf(id.session)}
	keys := s.keysOf(c.key)
	channel := channelOf(keys[0])
	return &writer{session: id.session, channel: channel, cipher: c, keys: append(keys, keys[1]+":"+id.name), shard: s.shardOf(channel)}
}

// room is what a recent append has found while half of Valkey's memory was free. A writer has that in its receipt.
type room struct {
	until     time.Time
	maxMemory int64
}

// recheckTime equals recheck_ms in append.lua.
const recheckTime = 100 * time.Millisecond

// pending is a batch with what all its attempts have in common.
type pending struct {
	transcript.Batch
	number      string
	keepReceipt time.Duration
	payloads    []string // as they are stored
	room        *room    // spares append.lua its check of the memory; may be nil
	wantsPermit bool
}

func (s *Store) prepare(ctx context.Context, w *writer, b transcript.Batch) (a pending, err error) {
	a = pending{Batch: b, number: unsigned(s.appends.Add(1)), keepReceipt: s.TTL(), payloads: make([]string, len(b.Entries))}
	if deadline, ok := ctx.Deadline(); ok {
		a.keepReceipt = min(s.TTL(), max(time.Until(deadline), 0)+receiptMargin)
	}
	for i := 0; i < len(b.Entries) && err == nil; i++ {
		a.payloads[i], err = w.cipher.seal(payloadField(&b.Entries[i]), b.Entries[i].Payload)
	}
	return a, err
}

func (a *pending) appendEntry(args []string, i int) []string {
	e := &a.Entries[i]
	return append(args, string(e.Direction), string(e.Type), e.MessageID, e.CausedBy, a.payloads[i], decimal(e.Generation), decimal(e.RecordedAt))
}

// entryBytes equals entry_size in trim.lua.
func (a *pending) entryBytes(i int) int64 {
	return int64(entryOverhead + len(a.Entries[i].MessageID) + len(a.Entries[i].CausedBy) + len(a.payloads[i]))
}

// Append implements transcript.Store. ctx should have a deadline, because the retries end only with it.
func (s *Store) Append(ctx context.Context, session string, b transcript.Batch) (transcript.Receipt, error) {
	if !isServerAppend(&b) {
		return s.appendAs(ctx, s.writerOf(writerID{session, b.Writer}), b)
	}
	w := s.appendWriters.take(session)
	if w == nil {
		w = s.writerOf(writerID{session: session})
	}
	defer s.appendWriters.put(w)
	return s.appendAs(ctx, w, b)
}

func (s *Store) appendAs(ctx context.Context, w *writer, b transcript.Batch) (transcript.Receipt, error) {
	a, err := s.prepare(ctx, w, b)
	if err != nil {
		return transcript.Receipt{}, err
	}
	s.countWritten(a.payloads)
	w.shard.expectEcho(w.channel, b)
	c, next, routine := s.routineCall(w, &a)
	if routine {
		result, err := s.exec(ctx, c)
		if err != nil {
			defer w.shard.wakeAll(w.channel) // the echo may never come
		} else if recorded, _ := result.AsBool(); recorded {
			w.permit = next
			return next.receipt, nil
		}
		w.contendedUntil = time.Now().Add(permitTime)
	}
	now := time.Now()
	a.wantsPermit = b.Claim || (isServerAppend(&b) && now.After(w.contendedUntil))
	sharesRoom := b.Writer == "" && !b.Claim && !s.cfg.Link.Sharded()
	if known := s.room.Load(); sharesRoom && known != nil && now.Before(known.until) {
		a.room = known
	}
	if c, err = s.appendCall(w, &a, now); err != nil {
		return transcript.Receipt{}, err
	}
	r, err := s.send(ctx, w, c, &b, next.receipt)
	if sharesRoom && a.room == nil && err == nil && !r.Conflict && !w.memory.short {
		s.room.Store(&room{until: now.Add(recheckTime), maxMemory: w.memory.maxMemory})
	}
	return r, err
}

// send runs append.lua and takes its permit. It returns ifRoutine if routine.lua has recorded the batch and only its reply was lost.
func (s *Store) send(ctx context.Context, w *writer, c call, b *transcript.Batch, ifRoutine transcript.Receipt) (transcript.Receipt, error) {
	start := time.Now()
	w.permit = permit{}
	reply, retried, err := s.do(ctx, c)
	if retried || err != nil {
		w.shard.wakeAll(w.channel) // the echo may never come
	}
	switch {
	case err != nil:
		return transcript.Receipt{}, fmt.Errorf("append to transcript: %w", err)
	case len(reply) == 0:
		return ifRoutine, nil
	case len(reply) == 1: // the attempt was void only because Valkey's clock is ahead
		serverNow, _ := reply[0].ToInt64()
		c.args = slices.Clone(c.args) // an attempt may outlive its timeout
		c.args[argSentAt] = decimal(serverNow)
		return s.send(ctx, w, c, b, ifRoutine)
	}
	r, memory, err := decodeReceipt(reply, len(b.Entries), w.cipher)
	w.memory = memory
	if memory.short {
		s.room.Store(nil)
		s.requestReclaim()
	}
	if memory.short && errors.Is(err, transcript.ErrFull) {
		s.fullAt.Store(time.Now().UnixNano())
	}
	if err != nil {
		return r, err
	}
	w.permit = decodePermit(reply, r, start)
	w.permit.chat = b.Chat
	indexed := s.indexSoon(w.session, reply[len(reply)-1])
	if indexed != nil && b.Writer == "" { // a server may list its user's sessions next
		chans.Await(ctx, indexed)
	}
	return r, nil
}

func (s *Store) appendCall(w *writer, a *pending, at time.Time) (call, error) {
	r, now := s.cfg.Retention, decimal(at.UnixMilli())
	var flags []byte
	var knownMax int64
	if a.room != nil {
		flags, knownMax = append(flags, 'h'), a.room.maxMemory
	}
	for i, set := range [...]bool{
		a.Claim, a.Unique, a.MarkLoss, a.Swap != nil, a.Signals(), a.Writer != "",
		a.Chat, r.Chats.AnyNumber, r.Chats.AnySize, a.wantsPermit,
	} {
		if set {
			flags = append(flags, "cumwsrtnzp"[i])
		}
	}
	swap, err := w.cipher.swapArgs(w.session, a.Swap)
	var id string
	if err == nil {
		id, err = w.cipher.seal(fieldSession, []byte(w.session))
	}
	args := append(make([]string, 0, 23+len(a.Reported)+7*len(a.Entries)),
		a.number, now, decimal(r.TTL.Milliseconds()), decimal(a.keepReceipt.Milliseconds()),
		strconv.Itoa(r.MaxEntries), decimal(cmp.Or(r.MaxBytes, unlimited)), unsigned(a.Seen.Epoch), unsigned(a.Seen.Seq), string(flags),
		w.channel, s.keyIDs, swap[0], swap[1], swap[2], now, strconv.Itoa(len(a.Reported)),
		id, decimal(max(a.KeepUntil-at.UnixMilli(), 0)), decimal(r.Chats.TTL.Milliseconds()), decimal(int64(a.Tenant)),
		decimal(knownMax), a.Live, a.Ended)
	args = append(args, a.Reported...)
	for i := range a.Entries {
		args = a.appendEntry(args, i)
	}
	return call{script: s.append, keys: w.keys, args: args}, err
}
