// Package valkeylog keeps transcripts in Valkey Streams, so that any node can serve any session.
//
// Each operation is one Lua script. The calls of all sessions share one pipelined connection, and a call that fails is
// repeated until its context ends. An append leaves a receipt, so that its repetition records nothing twice. An attempt that
// arrives after the receipt may have expired is void.
//
// Transcripts take at most half of a server's maxmemory, or 512 MiB if it has none. Beyond that the store trims them, as
// transcript.MakeRoom describes. A server that evicts nothing needs room for other data, so there they also yield to that
// data. In its last quarter the store records only small batches, and in the last eighth none.
//
// Where other data fills such a server, transcripts keep an eighth of what it leaves, and at least transcript.Floor.
//
// # Stored format
//
// Each session is a Valkey stream whose key is AQUIFER_WS_STREAM_PREFIX, with any fleet name, and the hexadecimal
// SHA-256 of the session ID. Its entries have the fields direction, type, message_id, caused_by, payload, generation
// and recorded_at. The session also uses <key>:notify and <prefix>{<key>}:*. While a Valkey Cluster moves the hash slot
// of these Valkey keys, the session waits. The hash <prefix>regions names the regions that use this Valkey, so that
// they need not ask each other for sessions.
//
// The sorted set <prefix>user:<SHA-256 of the user ID> lists a user's transcripts, and <prefix>indexed shows that it
// has those of earlier releases too. A list by user scans all sessions instead while a node of v0.13.0 runs in the
// fleet, and once Valkey has evicted any key.
//
// With AQUIFER_REPLICATION_KEYS, payloads, session IDs and the state of connections are encrypted, even if replication
// is off. The IDs, types and times of messages stay readable, and so do older entries. A node that lacks a session's
// encryption key responds with 503, or closes the socket with 1013.
package valkeylog

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/keyring"
	"github.com/aquifer-fleet/aquifer/internal/ratelog"
	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

var (
	//go:embed common.lua
	commonLua string
	//go:embed routine.lua
	routineLua string
	//go:embed open.lua
	openLua string
	//go:embed append.lua
	appendLua string
	//go:embed read.lua
	readLua string
	//go:embed memory.lua
	memoryLua string
	//go:embed trim.lua
	trimLua string
	//go:embed cut.lua
	cutLua string
	//go:embed mark.lua
	markLua string
	//go:embed renew.lua
	renewLua string
)

const (
	// retryPause is the time between two attempts of a call.
	retryPause = 100 * time.Millisecond
	// openAttempts lets a handshake survive a connection that has just broken, and fail fast while Valkey is down.
	openAttempts = 3
	// receiptMargin is how long a receipt outlives the deadline of its append, for attempts that are delayed in the network.
	receiptMargin = time.Minute
	// unlimited stands for no limit on a transcript's bytes. Lua's numbers hold it exactly.
	unlimited = 1 << 50
)

// Config configures a Store. Link, Retention and Shards are required.
type Config struct {
	// Link stays the caller's to close, after Run has returned.
	Link *link.Link
	// Prefix starts the name of every key.
	Prefix    string
	Retention transcript.Retention
	// Shards is the number of pub/sub connections. Each is opened when a session first needs it.
	Shards int
	// Keys are random secrets, separated by commas. The first encrypts payloads, session IDs and connections, and any decrypts. The
	// IDs, types and times of messages stay readable. A store without the key of a transcript returns an error.
	Keys string
	// HasEarlierWriters reports whether a node of v0.13.0, which keeps no index of users, may be using the same keys.
	HasEarlierWriters func() bool
	Logger            *slog.Logger
}

// Store is a transcript.Store. Watch signals nothing unless Run is running.
type Store struct {
	cfg    Config
	ring   keyring.Ring
	keyIDs string

	open, append, routine, read, stat, renew, mark, cut, memory *valkey.Lua

	writers       sync.Map // writerID to *writer
	appendWriters appendWriters
	shards        []*shard
	appends       atomic.Uint64        // numbers the appends
	written       atomic.Int64         // their bytes
	failedAt      atomic.Int64         // the Unix nanosecond of the last failed attempt
	fullAt        atomic.Int64         // the same for the last write that found no memory
	room          atomic.Pointer[room] // for the appends without a writer
	short         chan struct{}        // signals that Valkey may be short of memory
	indexing      sync.Map             // the set of sessions that indexSoon is adding
	indexed       atomic.Bool          // the index of users is complete
	warnings      ratelog.Limiter
}

// New returns a store. It connects to nothing.
func New(cfg Config) *Store {
	ring := keyring.New(strings.FieldsFunc(cfg.Keys, func(r rune) bool { return r == ',' }))
	s := &Store{
		cfg: cfg, ring: ring, keyIDs: keyIDs(ring), short: make(chan struct{}, 1),
		open:   valkey.NewLuaScript(commonLua + memoryLua + openLua),
		append: valkey.NewLuaScript(commonLua + memoryLua + trimLua + appendLua), routine: valkey.NewLuaScript(routineLua),
		read: valkey.NewLuaScript(commonLua + readLua), stat: valkey.NewLuaScript(commonLua + statLua), renew: valkey.NewLuaScript(commonLua + renewLua),
		cut: valkey.NewLuaScript(commonLua + trimLua + cutLua), memory: valkey.NewLuaScript(memoryLua + "return {memory()}"),
		mark: valkey.NewLuaScript(commonLua + markLua),
	}
	for range cfg.Shards {
		s.shards = append(s.shards, newShard(cfg.Link))
	}
	return s
}

func channelOf(stream string) string { return stream + ":notify" }

// keysOf returns the keys that common.lua describes. The hash tag puts them in one slot of a Valkey Cluster.
func (s *Store) keysOf(key transcript.Key) []string {
	stream := s.cfg.Prefix + key.String()
	tagged := s.cfg.Prefix + "{" + stream + "}"
	return append(make([]string, 0, 6), stream, tagged+":head", tagged+":commands", tagged+":encrypted", tagged+":encrypted-head")
}

// call is one script invocation.
type call struct {
	script     *valkey.Lua
	keys, args []string
	attempts   int // 0: until the context ends
}

// do returns the elements of the script's reply, and whether an earlier attempt has failed. It waits for a moving slot until the
// context ends.
func (s *Store) do(ctx context.Context, c call) (reply []valkey.ValkeyMessage, retried bool, err error) {
	for failures := 0; ; retried = true {
		reply, err = s.attempt(ctx, c)
		if !hasCode(err, "TRYAGAIN") {
			failures++
		}
		if hasCode(err, "OOM") {
			s.fullAt.Store(time.Now().UnixNano())
			s.requestReclaim()
		}
		if err == nil || c.attempts > 0 && failures == c.attempts || errors.Is(err, link.ErrClosed) || hasCode(err, "NOKEY") {
			return reply, retried, err
		}
		if !ctxtime.Sleep(ctx, retryPause) {
			return nil, true, fmt.Errorf("%w; last attempt: %w", ctx.Err(), err)
		}
	}
}

// attempt runs a script once, and returns the elements of its reply.
func (s *Store) attempt(ctx context.Context, c call) ([]valkey.ValkeyMessage, error) {
	result, err := s.exec(ctx, c)
	if err != nil {
		return nil, err
	}
	return result.ToArray()
}

// exec runs a script once. It hides a moving slot from the link's circuit breaker, which would fail the other sessions too.
func (s *Store) exec(ctx context.Context, c call) (valkey.ValkeyResult, error) {
	run := func(ctx context.Context, client valkey.Client) (valkey.ValkeyResult, error) {
		result := c.script.Exec(ctx, client, c.keys, c.args)
		if hasCode(result.Error(), "TRYAGAIN") {
			return result, nil
		}
		return result, result.Error()
	}
	result, err := link.DoOn(ctx, s.cfg.Link, c.keys[0], run)
	if err != nil && ctx.Err() == nil {
		s.failedAt.Store(time.Now().UnixNano())
	}
	return result, err
}

// hasCode reports whether err is an error reply that starts with code.
func hasCode(err error, code string) bool {
	reply, ok := errors.AsType[*valkey.ValkeyError](err)
	return ok && strings.HasPrefix(reply.Error(), code)
}

// Open implements transcript.Store.
func (s *Store) Open(ctx context.Context, session string) (transcript.State, error) {
	c := cipher{s.ring, transcript.KeyOf(session)}
	id, err := c.seal(fieldSession, []byte(session))
	if err != nil {
		return transcript.State{}, err
	}
	args := []string{decimal(time.Now().UnixMilli()), decimal(s.cfg.Retention.TTL.Milliseconds()), s.keyIDs, id}
	reply, _, err := s.do(ctx, call{s.open, s.keysOf(c.key), args, openAttempts})
	if err != nil {
		return transcript.State{}, fmt.Errorf("open transcript: %w", err)
	}
	state, err := decodeState(reply, c)
	if err == nil {
		s.indexSoon(session, reply[len(reply)-1])
	}
	return state, err
}

// ShardOf implements transcript.Store.
func (s *Store) ShardOf(session string) int {
	if !s.cfg.Link.Sharded() {
		return 0
	}
	return s.cfg.Link.ShardOf(s.cfg.Prefix + transcript.KeyOf(session).String())
}

// TTL implements transcript.Store.
func (s *Store) TTL() time.Duration { return s.cfg.Retention.TTL }

// Renew implements transcript.Store.
func (s *Store) Renew(ctx context.Context, session string) error {
	args := []string{decimal(s.TTL().Milliseconds()), decimal(time.Now().UnixMilli())}
	reply, _, err := s.do(ctx, call{s.renew, s.keysOf(transcript.KeyOf(session)), args, openAttempts})
	if len(reply) == 1 {
		s.indexSoon(session, reply[0])
	}
	return err
}

// MarkRead implements transcript.Store. Of two clients, the later one counts, so a result may become unread again.
func (s *Store) MarkRead(ctx context.Context, session string, upTo protocol.Cursor) error {
	return s.setInHead(ctx, transcript.KeyOf(session), "read", upTo.String())
}

func (s *Store) setInHead(ctx context.Context, key transcript.Key, field, value string) error {
	_, _, err := s.do(ctx, call{s.mark, s.keysOf(key), []string{field, value}, openAttempts})
	return err
}

// Read implements transcript.Store.
func (s *Store) Read(ctx context.Context, session string, after protocol.Cursor, limit int) (transcript.Page, error) {
	return s.ReadKey(ctx, transcript.KeyOf(session), after, limit)
}

func decimal(n int64) string   { return strconv.FormatInt(n, 10) }
func unsigned(n uint64) string { return strconv.FormatUint(n, 10) }
