package pebblelog

import (
	"context"
	"errors"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/ratelog"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

const (
	// The store trims once it fills highPercent of its room, down to lowPercent. The rest takes the entries that arrive
	// until a compaction has freed the space.
	highPercent, lowPercent = 85, 75
	// roomPoll is how often the room is checked while the database does not change, because jobs can take it.
	roomPoll = time.Second
	// After a pass that has trimmed nothing, the store pauses for fruitlessFactor times its duration, up to maxPause.
	fruitlessFactor = 20
	maxPause        = time.Minute
	// transcriptOverhead approximates the bytes of a transcript's head, ID and index entries.
	transcriptOverhead = 256
)

// keepRoom trims the transcripts whenever they near Config.Room, until ctx ends.
func (s *Store) keepRoom(ctx context.Context) {
	var warnings ratelog.Limiter
	for poll := (<-chan time.Time)(nil); ; {
		select {
		case <-s.resized:
		case <-poll:
		case <-ctx.Done():
			return
		}
		room, live := s.cfg.Room(), s.LiveBytes()
		poll = nil
		if live > room.ForMinimum/2 { // a small database costs an idle node nothing
			poll = time.After(roomPoll)
		}
		if live <= room.Bytes/100*highPercent {
			continue
		}
		began := time.Now()
		freed, err := s.makeRoom(ctx)
		if freed > 0 || err != nil {
			s.logTrimming(ctx, &warnings, freed, err)
		}
		if freed <= 0 {
			ctxtime.Sleep(ctx, min(max(roomPoll, fruitlessFactor*time.Since(began)), maxPause))
		}
	}
}

func (s *Store) logTrimming(ctx context.Context, limit *ratelog.Limiter, freed int64, err error) {
	_, due := limit.Allow(time.Minute)
	switch {
	case !due || ctx.Err() != nil:
	case err != nil:
		s.cfg.Logger.WarnContext(ctx, "cannot trim websocket transcripts", "error", err)
	default:
		s.cfg.Logger.WarnContext(ctx, "the disk is short of room; trimmed the oldest entries of websocket transcripts", "bytes", freed)
	}
}

// makeRoom makes one pass, and returns the disk space that it has trimmed. Entries are compressed on the disk, so it
// scales the room by their ratio. It purges first, or the entries that are already deleted would count too.
func (s *Store) makeRoom(ctx context.Context) (freed int64, _ error) {
	live, err := s.purgeNow(ctx)
	room := s.cfg.Room()
	if err != nil || live <= room.Bytes/100*(highPercent+lowPercent)/2 {
		return 0, err
	}
	all, err := s.Weigh(ctx)
	if err != nil {
		return 0, err
	}
	scale := float64(transcript.TotalBytes(all)) / float64(max(live, s.LiveBytes())) // with the entries that came meanwhile
	room.Bytes = int64(float64(room.Bytes) / 100 * lowPercent * scale)
	room.ForMinimum = int64(float64(room.ForMinimum) * scale)
	dropped, err := transcript.MakeRoom(ctx, all, room, s.TTL(), s.cut)
	if dropped <= 0 {
		return 0, err
	}
	_, failure := s.purgeNow(ctx)
	return int64(float64(dropped) / scale), errors.Join(err, failure)
}

// purgeNow frees the space of deleted entries, and returns LiveBytes afterwards.
func (s *Store) purgeNow(ctx context.Context) (live int64, _ error) {
	db, err := s.database(ctx)
	if err != nil {
		return s.LiveBytes(), err
	}
	err = db.use(ctx, func(ctx context.Context) error {
		_, err := db.purge(ctx)
		u, _ := db.usage()
		if last := s.usage.Load(); last != nil { // otherwise the database is closing
			s.usage.CompareAndSwap(last, &u)
		}
		return err
	})
	return s.LiveBytes(), err
}

// Weigh returns what each transcript takes before compression.
func (s *Store) Weigh(ctx context.Context) ([]transcript.Usage, error) {
	var all []transcript.Usage
	err := s.walk(ctx, func(t *txn, s sessionKey, h head, _ string) error {
		u, err := t.usageOf(s, h)
		all = append(all, u)
		return err
	})
	if err != nil {
		return nil, err
	}
	return all, nil
}

func (t *txn) usageOf(s sessionKey, h head) (transcript.Usage, error) {
	u := transcript.Usage{
		Key: transcript.Key(s), Tenant: h.Tenant, Bytes: h.Bytes, Overhead: transcriptOverhead, Updated: t.updated(h),
	}
	if h.Oldest >= t.firstNeeded(h) {
		return u, nil
	}
	err := t.scan(s.entry(h.Oldest), s.entry(h.Oldest+1), func(_, value []byte) (more bool, err error) {
		u.Oldest, err = h.entryUsage(h.Oldest, value)
		return false, err
	})
	return u, err
}

func (h head) entryUsage(seq uint64, value []byte) (transcript.EntryUsage, error) {
	var e entry
	err := cbor.Unmarshal(value, &e)
	unread := seq > h.Read && (*transcript.Entry)(&e).IsResult()
	return transcript.EntryUsage{Seq: seq, Bytes: int64(len(value)), RecordedAt: e.RecordedAt, Unread: unread}, err
}

// cut is a transcript.CutFunc. It leaves a transcript that is offered to another node as it is.
func (s *Store) cut(ctx context.Context, c transcript.Cut) (transcript.Usage, error) {
	return callKey(ctx, s, sessionKey(c.Key), func(t *txn, key sessionKey) (transcript.Usage, error) {
		h, err := t.headOf(c.Key)
		if err != nil || h.Expires <= milliseconds(t.now) {
			return transcript.Usage{}, err
		}
		idle := h.Oldest > h.Newest && t.updated(h) < c.Before && !s.inUse(c.Key)
		switch {
		case !h.isWritable(t.now):
		case !c.Whole:
			err = t.cut(key, &h, c)
		case idle:
			return transcript.Usage{}, t.remove(key, h)
		}
		u, failure := t.usageOf(key, h)
		return u, errors.Join(err, failure)
	})
}

// cut drops at most maxBatchBytes, and one entry.
func (t *txn) cut(s sessionKey, h *head, c transcript.Cut) error {
	needed, least := t.firstNeeded(*h), h.Bytes-maxBatchBytes
	err := t.dropWhile(s, h, func(seq uint64, value []byte) (bool, error) {
		e, err := h.entryUsage(seq, value)
		return err == nil && seq < needed && h.Bytes > least && c.Drops(e, h.Bytes), err
	})
	return errors.Join(err, t.set(s.prefix(kindHead), h))
}
