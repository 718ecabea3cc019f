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

const (
	// reclaimPause is the shortest time between two passes over the transcripts.
	reclaimPause = 100 * time.Millisecond
	// idleAge is how long after its last entry a transcript may be deleted to make room. A younger one only loses entries, so that
	// a client that has them all can still resume.
	idleAge = 10 * time.Minute
)

// requestReclaim starts a pass, or another after the one that is running.
func (s *Store) requestReclaim() {
	chans.Notify(s.short)
}

// runReclaim frees memory on request until ctx ends.
func (s *Store) runReclaim(ctx context.Context) {
	for {
		if !chans.Await(ctx, s.short) {
			return
		}
		began := time.Now()
		freed, err := s.reclaim(ctx)
		if err != nil && ctx.Err() == nil {
			s.warn("cannot trim websocket transcripts", "error", err)
		} else if freed > 0 {
			s.warn("trimmed the oldest websocket transcripts to leave half of Valkey's maxmemory free", "bytes", freed)
		}
		pause := time.Since(began)
		if freed == 0 { // Other data fills the server, so every append requests a pass.
			pause *= 4
		}
		if !ctxtime.Sleep(ctx, max(pause, reclaimPause)) {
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

// MaxMemory returns the sum of the primaries' maxmemory, which is 0 if they have none.
func (s *Store) MaxMemory(ctx context.Context) (total int64, err error) {
	servers, err := s.servers(ctx)
	for server := range maps.Values(servers) {
		_, maxMemory, err := s.memoryOf(ctx, server)
		if err != nil {
			return 0, err
		}
		total += maxMemory
	}
	return total, err
}

func (s *Store) servers(ctx context.Context) (map[string]valkey.Client, error) {
	return link.Do(ctx, s.cfg.Link, func(_ context.Context, c valkey.Client) (map[string]valkey.Client, error) { return c.Nodes(), nil })
}

// reclaim makes one pass over each primary, and returns the bytes that it has freed.
func (s *Store) reclaim(ctx context.Context) (freed int64, err error) {
	servers, err := s.servers(ctx)
	for server := range maps.Values(servers) {
		n, failure := s.reclaimServer(ctx, server)
		freed, err = freed+n, errors.Join(err, failure)
	}
	return freed, err
}

// excess returns how many bytes of transcripts to free on a server that uses more than half of its maxmemory. The aim is a little
// below the half, so that passes are rare. However much other data there is, transcripts keep an eighth of the rest.
func excess(transcripts, used, maxMemory int64) int64 {
	other := max(used-transcripts, 0)
	return transcripts - max(maxMemory/100*45-other, (maxMemory-other)/8, 0)
}

// reclaimServer trims the transcripts that were written longest ago. Nodes that do so at the same time choose the same ones.
func (s *Store) reclaimServer(ctx context.Context, server valkey.Client) (freed int64, err error) {
	if used, maxMemory, err := s.memoryOf(ctx, server); err != nil || used <= maxMemory/2 {
		return 0, err
	}
	all, total, err := s.weighAll(ctx, server)
	if err != nil {
		return 0, err
	}
	used, maxMemory, err := s.memoryOf(ctx, server) // again, because weighing takes time
	if err != nil || used <= maxMemory/2 {
		return 0, err
	}
	slices.SortFunc(all, func(a, b weight) int { return cmp.Compare(a.expires, b.expires) })
	for goal := excess(total, used, maxMemory); freed < goal && len(all) > 0; {
		w := &all[0]
		after, err := s.shrink(ctx, w.key, max(w.bytes-(goal-freed), 0))
		if err == nil && after.bytes < w.bytes { // one call does a bounded amount of work
			freed, w.bytes = freed+w.bytes-after.bytes, after.bytes
		} else {
			all = all[1:]
		}
	}
	return freed, nil
}

// memoryOf returns the result of memory.lua, or zeros for a replica.
func (s *Store) memoryOf(ctx context.Context, server valkey.Client) (used, maxMemory int64, err error) {
	reply, err := link.Do(ctx, s.cfg.Link, func(ctx context.Context, _ valkey.Client) ([]int64, error) {
		if replica, err := isReplica(ctx, server); err != nil || replica {
			return nil, err
		}
		return s.memory.Exec(ctx, server, nil, nil).AsIntSlice()
	})
	if err != nil || len(reply) != 2 {
		return 0, 0, err
	}
	return reply[0], reply[1], nil
}

// weight is the size of a transcript, and the Unix millisecond in which it expires.
type weight struct {
	key            transcript.Key
	bytes, expires int64
}

// weighAll returns the transcripts of a server and their total size. It skips one that is damaged or whose slot is moving.
func (s *Store) weighAll(ctx context.Context, server valkey.Client) (all []weight, total int64, err error) {
	for cursor := uint64(0); ; {
		from := cursor
		step, err := link.Do(ctx, s.cfg.Link, func(ctx context.Context, _ valkey.Client) (scanned, error) {
			return s.scanServer(ctx, server, from, maxScanCount)
		})
		if err != nil {
			return nil, 0, err
		}
		for _, key := range step.keys {
			if w, err := s.shrink(ctx, key, unlimited); err == nil {
				all, total = append(all, w), total+w.bytes
			} else if !link.Refuses(err) {
				return nil, 0, err
			}
		}
		if cursor = step.next.cursor; cursor == 0 {
			return all, total, nil
		}
	}
}

// shrink trims a transcript towards a size, and returns its weight afterwards.
func (s *Store) shrink(ctx context.Context, key transcript.Key, bytes int64) (weight, error) {
	now, r := time.Now().UnixMilli(), s.cfg.Retention
	args := []string{decimal(now), decimal(bytes), strconv.Itoa(r.MaxEntries), decimal((r.TTL - idleAge).Milliseconds())}
	reply, err := s.attempt(ctx, call{script: s.trim, keys: s.keysOf(key), args: args})
	if err != nil {
		return weight{}, err
	}
	var d decoder
	reply = d.exactly(2, reply)
	return weight{key: key, bytes: int64(d.number(reply[0])), expires: now + int64(d.number(reply[1]))}, d.err
}
