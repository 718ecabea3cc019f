package valkeylog

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// fixedBudget is the bytes that transcripts may take on a server without maxmemory.
const fixedBudget = 512 << 20

const (
	// reclaimPause is the shortest time between two checks of the servers' memory.
	reclaimPause = 100 * time.Millisecond
	// reclaimPoll is the longest, while transcripts may have to yield to other data or still exceed their room.
	reclaimPoll = 5 * time.Second
	// checkBytes is how much the store writes between two checks.
	checkBytes = 256 << 10
)

// serverMemory is the result of memory.lua. It is zero for a replica.
type serverMemory struct {
	used, maxMemory int64
	rejects         bool // writes fail at maxMemory
}

// MemoryLimit returns the use of a server's memory at which transcripts may exceed their room. maxMemory may be 0.
func MemoryLimit(maxMemory int64) int64 { return cmp.Or(maxMemory/2, fixedBudget) }

func (m serverMemory) limit() int64 { return MemoryLimit(m.maxMemory) }

// room returns the bytes to which transcripts of some size are trimmed. That is a little below the limit, so that passes
// are rare. However much other data there is, transcripts keep an eighth of the rest, and their floor.
func (m serverMemory) room(transcripts int64) int64 {
	room := m.limit() / 10 * 9
	if !m.rejects {
		return room
	}
	other := max(m.used-transcripts, 0)
	return max(room-other, (m.maxMemory-other)/8, transcript.Floor(m.maxMemory))
}

// pass is how a server was left by the last pass over its transcripts.
type pass struct {
	used, written int64
	// slack is by how much either may grow before the next pass. It is 0 while the transcripts exceed their room.
	slack int64
}

// reclaimer belongs to the goroutine of runReclaim.
type reclaimer struct {
	*Store
	passes map[string]pass // by server
	polls  bool            // a check is due even if the store writes nothing
}

// requestReclaim starts a check, or another after the one that is running.
func (s *Store) requestReclaim() {
	chans.Notify(s.short)
}

func (s *Store) countWritten(payloads []string) {
	var n int64
	for _, payload := range payloads {
		n += int64(entryOverhead + len(payload))
	}
	if total := s.written.Add(n); total/checkBytes != (total-n)/checkBytes {
		s.requestReclaim()
	}
}

// runReclaim keeps the transcripts within their room until ctx ends.
func (s *Store) runReclaim(ctx context.Context) {
	r := reclaimer{Store: s, passes: make(map[string]pass)}
	for {
		began := time.Now()
		freed, err := r.reclaim(ctx)
		if err != nil && ctx.Err() == nil {
			s.warn("cannot trim websocket transcripts", "error", err)
		} else if freed > 0 {
			s.warn("Valkey is short of room; trimmed the oldest entries of websocket transcripts", "bytes", freed)
		}
		pause := time.Since(began)
		if freed <= 0 { // other data fills the server, so every append requests a check
			pause *= 4
		}
		ctxtime.Sleep(ctx, max(pause, reclaimPause))
		var poll <-chan time.Time
		if r.polls {
			poll = time.After(reclaimPoll)
		}
		select {
		case <-s.short:
		case <-poll:
		case <-ctx.Done():
			return
		}
	}
}

// warn logs at most one warning a minute.
func (s *Store) warn(message string, args ...any) {
	if _, ok := s.warnings.Allow(time.Minute); ok && s.cfg.Logger != nil {
		s.cfg.Logger.Warn(message, args...) //nolint:sloglint // the callers' messages are constant
	}
}

func (s *Store) servers(ctx context.Context) (map[string]valkey.Client, error) {
	return link.Do(ctx, s.cfg.Link, func(_ context.Context, c valkey.Client) (map[string]valkey.Client, error) { return c.Nodes(), nil })
}

// reclaim checks each primary, and returns the bytes that it has freed.
func (r *reclaimer) reclaim(ctx context.Context) (freed int64, err error) {
	servers, unreachable := r.servers(ctx) // the link logs that, and the next appends ask again
	r.polls = r.polls && unreachable != nil
	for name, server := range servers {
		n, failure := r.reclaimServer(ctx, name, server)
		freed, err = freed+n, errors.Join(err, failure)
	}
	return freed, err
}

// reclaimServer makes a pass if one is due. Nodes that do so at the same time choose the same entries.
func (r *reclaimer) reclaimServer(ctx context.Context, name string, server valkey.Client) (freed int64, _ error) {
	m, err := r.memoryOf(ctx, server)
	r.polls = r.polls || (m.rejects && m.used > m.maxMemory/8)
	last, written := r.passes[name], r.written.Load()
	grown := max(m.used-last.used, written-last.written)
	if err != nil || m.used <= m.limit() || grown < last.slack {
		return 0, err
	}
	all, m, err := r.weigh(ctx, server)
	if err != nil {
		return 0, err
	}
	total := transcript.TotalBytes(all)
	room := m.room(total)
	if m.used > m.limit() && total > room {
		freed, err = transcript.MakeRoom(ctx, all, transcript.Room{Bytes: room}, r.TTL(), r.applyCut)
	}
	next := pass{used: m.used - freed, written: written, slack: room / 16}
	if total-freed > room+next.slack {
		next.slack, r.polls = 0, true
	}
	r.passes[name] = next
	return freed, err
}

// LastFull returns when Valkey last had no memory for a write. Without such a write, it returns the Unix epoch.
func (s *Store) LastFull() time.Time { return time.Unix(0, s.fullAt.Load()) }

// FreeBytes returns how many more bytes of transcripts fit before any are trimmed, if they spread evenly over the shards.
func (s *Store) FreeBytes(ctx context.Context) (int64, error) {
	servers, err := s.servers(ctx)
	var free []int64
	for server := range maps.Values(servers) {
		all, m, err := s.weigh(ctx, server)
		if err != nil {
			return 0, err
		}
		if total := transcript.TotalBytes(all); m.used > 0 {
			free = append(free, m.room(total)-total)
		}
	}
	if len(free) == 0 {
		return 0, err
	}
	return slices.Min(free) * int64(len(free)), nil
}

func (s *Store) memoryOf(ctx context.Context, server valkey.Client) (serverMemory, error) {
	reply, err := link.Do(ctx, s.cfg.Link, func(ctx context.Context, _ valkey.Client) ([]int64, error) {
		if replica, err := isReplica(ctx, server); err != nil || replica {
			return nil, err
		}
		return s.memory.Exec(ctx, server, nil, nil).AsIntSlice()
	})
	if err != nil || len(reply) != 3 {
		return serverMemory{}, err
	}
	return serverMemory{rejects: reply[0] > 0, maxMemory: reply[1], used: reply[2]}, nil
}

// weigh returns the transcripts of a primary, and its memory afterwards. It skips a transcript that is damaged or whose
// slot is moving.
func (s *Store) weigh(ctx context.Context, server valkey.Client) (all []transcript.Usage, _ serverMemory, _ error) {
	if m, err := s.memoryOf(ctx, server); err != nil || m.used == 0 {
		return nil, m, err
	}
	seen := make(map[transcript.Key]bool) // SCAN may repeat a key
	for cursor, first := uint64(0), true; first || cursor != 0; first = false {
		from := cursor
		step, err := link.Do(ctx, s.cfg.Link, func(ctx context.Context, _ valkey.Client) (scanned, error) {
			return s.scanServer(ctx, server, from, maxScanCount)
		})
		page := make([]transcript.Usage, len(step.keys))
		err = errors.Join(err, inParallel(ctx, len(page), func(ctx context.Context, i int) (err error) {
			if page[i], err = s.applyCut(ctx, transcript.Cut{Key: step.keys[i]}); link.Refuses(err) {
				return nil
			}
			return err
		}))
		if err != nil {
			return nil, serverMemory{}, err
		}
		for _, u := range page {
			if u.Overhead > 0 && !seen[u.Key] {
				all, seen[u.Key] = append(all, u), true
			}
		}
		cursor = step.next.cursor
	}
	m, err := s.memoryOf(ctx, server)
	return all, m, err
}

// applyCut is a transcript.CutFunc. The zero Cut of a key drops nothing.
func (s *Store) applyCut(ctx context.Context, c transcript.Cut) (transcript.Usage, error) {
	args := []string{
		decimal(time.Now().UnixMilli()), strconv.Itoa(s.cfg.Retention.MaxEntries), decimal(c.Leave), unsigned(c.First),
		decimal(c.Before), decimal(c.UnreadBefore), strconv.FormatBool(c.Whole),
		strconv.FormatBool(s.hasEarlierWriters()), // their script to read a transcript without entries never ends
	}
	reply, err := s.attempt(ctx, call{script: s.cut, keys: s.keysOf(c.Key), args: args})
	if err != nil || len(reply) == 0 {
		return transcript.Usage{}, err
	}
	var d decoder
	reply = d.exactly(8, reply)
	field := func(i int) int64 { return int64(d.number(reply[i])) }
	u := transcript.Usage{
		Key: c.Key, Tenant: transcript.Tenant(field(0)), Bytes: field(1), Overhead: field(2), Updated: field(3),
		Oldest: transcript.EntryUsage{Seq: uint64(field(4)), Bytes: field(5), RecordedAt: field(6), Unread: field(7) == 1},
	}
	return u, d.err
}
