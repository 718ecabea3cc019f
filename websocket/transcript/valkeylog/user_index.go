package valkeylog

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// The index has a sorted set for each user, and one for the sessions without a user. A member is a transcript's key, and
// its score is a time after the transcript's expiry. In a Valkey Cluster, no script can write both a transcript and its
// user's set. So the head says until when the index has the transcript, and each script that finds that too early
// reports it. The store then adds the member, and afterwards updates the head.

const (
	// A member outlasts its transcript by indexMargin, for the nodes' clocks, and by an eighth of the TTL. That makes its
	// updates rare.
	indexMargin = 10 * time.Minute
	// indexTimeout outlasts the failover of a shard.
	indexTimeout = time.Minute
	// indexPoll is how often the store checks whether the index needs a pass.
	indexPoll = 5 * time.Second
	// upgradeTime is how long after the first pass each start of a node makes another. A node of the last release may
	// share the Valkey without being known to this one.
	upgradeTime = 7 * 24 * time.Hour
)

var (
	// The first write is one that a full Valkey allows, which then allows the others.
	indexScript = valkey.NewLuaScript(`
redis.call('ZREMRANGEBYSCORE', KEYS[1], 0, ARGV[1])
redis.call('ZADD', KEYS[1], ARGV[2], ARGV[3])
redis.call('PEXPIRE', KEYS[1], math.max(ARGV[2] - ARGV[1], redis.call('PTTL', KEYS[1])))
return {}`)
	unindexScript = valkey.NewLuaScript("return {redis.call('ZREM', KEYS[1], ARGV[1])}")
	membersScript = valkey.NewLuaScript("return redis.call('ZRANGE', KEYS[1], 0, -1)")
	countScript   = valkey.NewLuaScript("return {redis.call('ZCOUNT', KEYS[1], ARGV[1], '+inf')}")
	// firstPassScript records the time of the first pass if it gets one, and returns it or 0.
	firstPassScript = valkey.NewLuaScript(`
if ARGV[1] then redis.pcall('SET', KEYS[1], ARGV[1], 'NX', 'EX', 365 * 86400) end
return {tonumber(redis.call('GET', KEYS[1])) or 0}`)
)

func (s *Store) userKeys(user string) []string {
	return []string{s.cfg.Prefix + "user:" + transcript.KeyOf(user).String()}
}

// indexSoon indexes a session if a script's result of unindexed asks for that. It returns nil if there is nothing to wait
// for, and otherwise a channel that is closed after the first attempt. A failed shard thus delays no session of another.
func (s *Store) indexSoon(session string, unindexed valkey.ValkeyMessage) <-chan struct{} {
	ttl, _ := unindexed.ToInt64()
	if ttl <= 0 {
		return nil
	}
	if _, running := s.indexing.LoadOrStore(session, nil); running {
		return nil
	}
	t := transcript.Summary{Key: transcript.KeyOf(session), Session: session}
	t.Expires = time.Now().Add(time.Duration(ttl) * time.Millisecond)
	tried := make(chan struct{})
	go func() {
		defer s.indexing.Delete(session)
		ctx, cancel := context.WithTimeout(context.Background(), indexTimeout)
		defer cancel()
		until, err := s.addMember(ctx, t, 1)
		close(tried)
		if err != nil {
			until, err = s.addMember(ctx, t, 0)
		}
		if err == nil {
			_ = s.setInHead(ctx, t.Key, "indexed", until) // otherwise the session's next write tries again
		}
	}()
	if transcript.UserOf(session) == "" {
		return nil
	}
	return tried
}

// addMember adds a transcript to its user's set, and returns the score.
func (s *Store) addMember(ctx context.Context, t transcript.Summary, attempts int) (until string, _ error) {
	until = decimal(t.Expires.Add(indexMargin + time.Until(t.Expires)/8).UnixMilli())
	args := []string{decimal(time.Now().UnixMilli()), until, t.Key.String()}
	_, _, err := s.do(ctx, call{indexScript, s.userKeys(transcript.UserOf(t.Session)), args, attempts})
	return until, err
}

// unindex removes a deleted transcript from the index. If the session has started again meanwhile, it adds that one.
func (s *Store) unindex(ctx context.Context, t transcript.Summary) error {
	_, _, err := s.do(ctx, call{unindexScript, s.userKeys(transcript.UserOf(t.Session)), []string{t.Key.String()}, 1})
	if err == nil {
		t, err = s.Stat(ctx, t.Key)
	}
	if t.Epoch != 0 && err == nil {
		_, err = s.addMember(ctx, t, openAttempts)
	}
	return err
}

// keepIndex adds the transcripts that earlier releases have written, until ctx ends.
func (s *Store) keepIndex(ctx context.Context) {
	var outdated, current bool
	for range ctxtime.Rounds(ctx, indexPoll) {
		switch {
		case s.hasEarlierWriters():
			s.indexed.Store(false)
			outdated, current = true, false
		case !current:
			current = s.completeIndex(ctx, outdated) == nil // the link logs a failure
		}
	}
}

func (s *Store) hasEarlierWriters() bool {
	return s.cfg.HasEarlierWriters != nil && s.cfg.HasEarlierWriters()
}

// completeIndex makes a pass over all transcripts, unless one was made long ago and the index is not outdated.
func (s *Store) completeIndex(ctx context.Context, outdated bool) error {
	firstPass, err := s.firstPass(ctx)
	if err != nil {
		return err
	}
	if firstPass > 0 && !outdated {
		s.indexed.Store(true)
		if time.Since(time.UnixMilli(firstPass)) > upgradeTime {
			return nil
		}
	}
	for page := (scanned{}); !page.done && err == nil; {
		if page, err = s.scanPage(ctx, page.next, maxScanCount); err == nil {
			err = inParallel(ctx, len(page.keys), func(ctx context.Context, i int) error { return s.indexKey(ctx, page.keys[i]) })
		}
	}
	if err != nil {
		return err
	}
	s.indexed.Store(true)
	_, err = s.firstPass(ctx, decimal(time.Now().UnixMilli()))
	return err
}

func (s *Store) firstPass(ctx context.Context, args ...string) (unixMilli int64, _ error) {
	return s.number(ctx, call{firstPassScript, []string{s.cfg.Prefix + "indexed"}, args, 1})
}

// number returns the one element of a script's reply.
func (s *Store) number(ctx context.Context, c call) (int64, error) {
	reply, _, err := s.do(ctx, c)
	if err != nil {
		return 0, err
	}
	var d decoder
	n := d.number(d.exactly(1, reply)[0])
	return int64(n), d.err
}

// indexKey indexes one transcript if it needs that. One whose session is unknown counts as unattributed, but stays
// unmarked, so that a node which knows the session adds it for its user.
func (s *Store) indexKey(ctx context.Context, key transcript.Key) error {
	t, unindexed, err := s.describe(ctx, key)
	if hasCode(err, "WRONGTYPE") { // it is damaged, and the others must still be indexed
		return nil
	}
	if err != nil || !unindexed {
		return err
	}
	until, err := s.addMember(ctx, t, openAttempts)
	if err != nil || t.Session == "" {
		return err
	}
	return s.setInHead(ctx, key, "indexed", until)
}

// isIndexed reports whether the index is known to have every transcript. A server that evicts keys may have evicted a set.
func (s *Store) isIndexed(ctx context.Context) bool {
	if !s.indexed.Load() || s.hasEarlierWriters() {
		return false
	}
	servers, err := s.servers(ctx)
	for server := range maps.Values(servers) {
		stats, _ := link.Do(ctx, s.cfg.Link, func(ctx context.Context, _ valkey.Client) (string, error) {
			stats, _ := server.Do(ctx, server.B().Info().Section("stats").Build()).ToString() // a server may be down, or deny it
			return stats, nil
		})
		if _, count, found := strings.Cut(stats, "\nevicted_keys:"); found && !strings.HasPrefix(count, "0") {
			return false
		}
	}
	return err == nil
}

// ListUser implements transcript.Catalog. A listing that has begun as List goes on as one.
func (s *Store) ListUser(ctx context.Context, user, cursor string, limit int) (page []transcript.Summary, next string, err error) {
	if strings.Contains(cursor, "-") || (cursor == "" && !s.isIndexed(ctx)) {
		return s.List(ctx, cursor, limit)
	}
	if _, err := transcript.ParseKey(cursor); err != nil && cursor != "" {
		return nil, "", transcript.ErrListCursor
	}
	reply, _, err := s.do(ctx, call{script: membersScript, keys: s.userKeys(user), attempts: openAttempts})
	if err != nil {
		return nil, "", err
	}
	var d decoder
	var members []string
	for _, m := range reply {
		if member := d.text(m); member > cursor {
			members = append(members, member)
		}
	}
	slices.Sort(members)
	if len(members) > limit {
		members, next = members[:limit], members[limit-1]
	}
	keys := make([]transcript.Key, len(members))
	for i, member := range members {
		keys[i], err = transcript.ParseKey(member)
		d.note(err)
	}
	page, err = s.statAll(ctx, keys)
	d.note(err)
	return page, next, d.err
}

// CountUnattributed implements transcript.Catalog. It includes those that have expired recently.
func (s *Store) CountUnattributed(ctx context.Context) (int, error) {
	if !s.isIndexed(ctx) {
		return 0, nil
	}
	n, err := s.number(ctx, call{countScript, s.userKeys(""), []string{decimal(time.Now().UnixMilli())}, openAttempts})
	return int(n), err
}
