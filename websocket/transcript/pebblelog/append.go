package pebblelog

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

func (t *txn) append(s sessionKey, session string, b transcript.Batch) (r transcript.Receipt, err error) {
	before, err := t.current(s, session, b.Seen, b.MarkLoss)
	if err != nil {
		return r, err
	}
	h := before
	if b.Swap != nil {
		if b.Swap.Old != h.Connections {
			return transcript.Receipt{Bounds: h.bounds(), Conflict: true, Connections: h.Connections}, nil
		}
		h.Connections = b.Swap.New
	}
	r.Connections, r.Waiting = h.Connections, !b.Claim && h.Queued != 0
	if b.Claim && h.Queued != 0 {
		if _, r.Claimed, err = t.unsettled(s, h); err != nil {
			return r, err
		}
	}
	r.Outcomes = make([]transcript.Outcome, len(b.Entries))
	for i := range b.Entries {
		if r.Outcomes[i], err = t.record(s, &h, &b.Entries[i], b.Unique); err != nil {
			return r, err
		}
	}
	if h.Newest > before.Newest {
		h.KeepUntil = max(h.KeepUntil, uint64(max(b.KeepUntil, 0)))
		h.Chat = h.Chat || b.Chat
		if err := t.extend(s, &h, before.Expires); err != nil {
			return r, err
		}
	}
	h.Tenant = cmp.Or(h.Tenant, b.Tenant)
	h.Pin = h.Pin.after(b.Writer, r.Claimed, t.now)
	if b.Claim {
		h.Queued = 0
	}
	if err := t.updateLive(s, &h, &b); err != nil {
		return r, err
	}
	if err := errors.Join(t.settle(s, &h, b.Reported), t.trim(s, &h, before.Newest+1)); err != nil {
		return r, err
	}
	r.Bounds, r.MaxBytes = h.bounds(), t.retention.MaxBytes
	if h == before {
		return r, nil
	}
	return r, t.set(s.prefix(kindHead), &h)
}

// updateLive applies Batch.Live and Batch.Ended.
func (t *txn) updateLive(s sessionKey, h *head, b *transcript.Batch) error {
	if b.Live == "" && b.Ended == "" {
		return nil
	}
	live := slices.DeleteFunc(strings.Fields(h.Live), func(id string) bool { return id == b.Ended })
	if b.Live != "" && !slices.Contains(live, b.Live) {
		var result command
		key := s.idOf(&transcript.Entry{Type: protocol.TypeEvent, MessageID: protocol.PrefixJob + b.Live})
		if err := t.get(key, &result); err != nil {
			return err
		}
		if result.Seq == 0 {
			live = append(live, b.Live)
		}
	}
	h.Live = strings.Join(live[max(len(live)-transcript.MaxLive, 0):], " ")
	return nil
}

// record adds one entry. A command is added as queued.
func (t *txn) record(s sessionKey, h *head, e *transcript.Entry, unique bool) (transcript.Outcome, error) {
	seq := h.Newest + 1
	var err error
	if e.Direction == transcript.FromClient {
		key, known := s.idOf(e), command{}
		if err := t.get(key, &known); err != nil || known.Seq != 0 {
			return transcript.Outcome{Seq: known.Seq, Duplicate: true, Unanswered: !known.Settled && !h.isQueued(known.Seq)}, err
		}
		if h.Queued == 0 {
			h.Queued = seq
		}
		h.Unsettled++
		err = t.set(key, &command{Seq: seq})
	} else {
		if unique && e.Type != protocol.TypeLoss { // indexed like a settled command
			key, known := s.idOf(e), command{}
			if err := t.get(key, &known); err != nil || known.Seq != 0 {
				return transcript.Outcome{Seq: known.Seq, Duplicate: true}, err
			}
			err = t.set(key, &command{Seq: seq, Settled: true})
		}
		answered := e.Answers()
		err = errors.Join(err, t.settle(s, h, answered[:]))
	}
	if e.Type == protocol.TypeLoss {
		h.Markers, h.Quiet = h.Markers+1, t.now.UnixMilli()-t.versionOf(*h).Updated
	} else {
		h.Quiet = 0
	}
	t.jump(h)
	h.Newest, h.Expires, h.Renewed = seq, t.expires(), 0
	err = errors.Join(err, t.set(s.entry(seq), (*entry)(e)))
	h.Bytes += int64(t.encoded.Len())
	return transcript.Outcome{Seq: seq}, err
}

func (t *txn) settle(s sessionKey, h *head, ids []string) error {
	for _, id := range ids {
		if id == "" || h.Unsettled == 0 {
			continue
		}
		key, c := s.command(id), command{}
		err := t.get(key, &c)
		if err == nil && c.Seq != 0 && !c.Settled {
			c.Settled = true
			h.Unsettled--
			err = t.set(key, &c)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
