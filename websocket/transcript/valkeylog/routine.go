package valkeylog

import (
	"slices"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// These equal entry_overhead in trim.lua and small_batch in append.lua.
const (
	entryOverhead = 64
	smallBatch    = 1024
)

// permit lets a writer use routine.lua for a moment after append.lua has checked Valkey's memory, trimmed the transcript and
// restarted its TTL. While nothing else changes the transcript, the writer can compute the result of a small batch itself, which
// saves three quarters of Valkey's work. The zero permit allows nothing.
type permit struct {
	from, until time.Time
	lastSeq     uint64        // the highest number that needs no trimming
	maxBytes    int64         // the largest size that needs none
	chat        bool          // the batch that got the permit has made the transcript a chat
	connections string        // as they are stored
	history     string        // Valkey's replication ID, if each batch must check it
	clockLead   time.Duration // of this node over Valkey

	receipt transcript.Receipt // of the last batch
	bytes   int64              // the transcript's size
	indexed bool               // the index of IDs exists and has a TTL
}

// covers reports whether b may be routine. A failed call of any writer ends the permit, because Valkey may have restarted.
func (p *permit) covers(b *transcript.Batch, failedAt time.Time) bool {
	r := &p.receipt
	valid := time.Now().Before(p.until) && p.from.After(failedAt)
	swaps := b.Swap != nil && (b.Swap.Old != r.Connections || b.Swap.New != r.Connections)
	fits := len(b.Entries) > 0 && r.Newest+uint64(len(b.Entries)) <= p.lastSeq
	keepsTTL := b.KeepUntil == 0 && (p.chat || !b.Chat)
	follows := isServerAppend(b) || (b.Claim && b.Seen == r.At(r.Newest))
	keepsLive := b.Live == "" && b.Ended == ""
	return valid && fits && !swaps && keepsLive && keepsTTL && follows
}

// routineCall returns the call of routine.lua for a batch, and the permit after it. It returns false if the batch needs append.lua.
func (s *Store) routineCall(w *writer, a *pending) (_ call, next permit, ok bool) {
	p := &w.permit
	if !p.covers(&a.Batch, time.Unix(0, s.failedAt.Load())) {
		return call{}, next, false
	}
	next = *p
	seen := p.receipt.At(p.receipt.Newest)
	r := &next.receipt
	r.Outcomes = make([]transcript.Outcome, len(a.Entries))
	entries := make([]string, 0, 8*len(a.Entries))
	for i := range a.Entries {
		r.Newest++
		r.Outcomes[i].Seq = r.Newest
		next.bytes += a.entryBytes(i)
		entries = a.appendEntry(append(entries, r.At(r.Newest).String()), i)
	}
	if next.bytes-p.bytes > smallBatch || next.bytes > p.maxBytes {
		return call{}, next, false
	}
	added, settled, ok := indexChanges(&a.Batch, seen.Seq)
	var receiptTTL, indexTTL, channel string
	if a.Writer != "" {
		receiptTTL = decimal((a.keepReceipt + p.clockLead).Milliseconds())
	}
	if len(added) > 0 && !p.indexed {
		indexTTL, next.indexed = decimal(s.TTL().Milliseconds()), true
	}
	if a.Signals() {
		channel = w.channel
	}
	args := slices.Concat([]string{
		seen.String(), unsigned(seen.Seq + 1 - r.Oldest), p.connections, p.history, unsigned(r.Newest), decimal(next.bytes),
		a.number, receiptTTL, indexTTL, channel, strconv.Itoa(len(added)), strconv.Itoa(len(settled)),
	}, added, settled, entries)
	keys := []string{w.keys[0], w.keys[1], w.keys[2], w.keys[5]}
	if len(s.ring) > 0 {
		keys[0], keys[1] = w.keys[3], w.keys[4]
	}
	return call{script: s.routine, keys: keys, args: args}, next, ok
}

// indexChanges returns the score and member of each ID that a batch adds after a number, and the IDs that it settles. It returns
// false if a new ID has occurred earlier in the batch.
func indexChanges(b *transcript.Batch, seen uint64) (added, settled []string, ok bool) {
	members := make([]string, 0, 4)
	for i := range b.Entries {
		e := &b.Entries[i]
		for _, id := range e.Answers() {
			if id != "" && !slices.Contains(settled, id) {
				settled = append(settled, id)
			}
		}
		member, score := e.MessageID, int64(seen)+int64(i)+1
		switch {
		case e.Direction == transcript.FromClient:
			score = -score
		case b.Unique && e.Type != protocol.TypeLoss:
			member = "\xff" + string(e.Type) + member
		default:
			continue
		}
		if slices.Contains(members, member) || slices.Contains(settled, member) {
			return nil, nil, false
		}
		members = append(members, member)
		added = append(added, decimal(score), member)
	}
	return added, append(settled, b.Reported...), true
}
