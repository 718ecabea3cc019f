package fleet

import (
	"context"
	"crypto/pbkdf2"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/internal/wire/fleetwire"
)

const (
	// rosterInterval is the time between two renewals of an entry. rosterTTL allows for a slow one.
	rosterInterval = 10 * time.Second
	rosterTTL      = 15 * time.Second
	rosterTimeout  = 2 * time.Second
	// fingerprintMemory is how long a node recognizes a secret that a reload has removed. It outlasts each entry that
	// a peer has written before the rotation.
	fingerprintMemory = time.Minute
	// fingerprintRounds makes a guess of a secret cost that many HMACs. A guess against a signature costs one.
	fingerprintRounds = 10_000
)

// renewScript renews an entry. It returns Valkey's time, and the live entries that have none of the fingerprints.
// KEYS: roster. ARGV: entry, TTL in ms, time of the caller's first renewal or 0, fingerprints.
var renewScript = valkey.NewLuaScript(`
local clock = redis.call('TIME')
local now = string.format('%d', clock[1] * 1000 + math.floor(clock[2] / 1000))
redis.call('ZREMRANGEBYSCORE', KEYS[1], '-inf', now - ARGV[2])
redis.call('ZADD', KEYS[1], now, ARGV[1])
redis.call('PEXPIRE', KEYS[1], ARGV[2])
local reply = {now}
if ARGV[3] == '0' then return reply end
for _, entry in ipairs(redis.call('ZRANGEBYSCORE', KEYS[1], ARGV[3], '+inf')) do
  local shared = false
  for i = 4, #ARGV do shared = shared or string.find(entry, ARGV[i], 1, true) end
  if not shared then reply[#reply + 1] = entry end
end
return reply`)

// RosterEntry describes a running node to the other users of its Valkey.
type RosterEntry struct {
	Node    string `json:"node"`
	Address string `json:"address,omitempty"`
	// Prefixes are those of the keys that the node uses at this Valkey.
	Prefixes []string `json:"prefixes"`
	// Fingerprints has one element for each of its secrets. Roster sets it.
	Fingerprints []string `json:"fingerprints"`
}

// Roster detects another fleet that uses this node's key names in Valkey.
//
// Each node renews an entry in a sorted set, whose scores are times on Valkey's clock. An entry belongs to another
// fleet if it has none of this node's fingerprints. Node IDs prove nothing, because two fleets often have the same.
// An entry counts only if it was renewed after this node's first renewal, so a crashed predecessor with an earlier
// secret is no other fleet.
type Roster struct {
	Target link.Target
	// Key is the name of the sorted set.
	Key  string
	Self RosterEntry
	// Secrets returns the node's current secrets.
	Secrets func() []string
	Logger  *slog.Logger

	other atomic.Pointer[RosterEntry] // a node of another fleet, or nil

	// The fields below belong to Run.
	firstRenewal int64
	fingerprints map[string]fingerprint // by secret
}

type fingerprint struct {
	text   string
	heldAt time.Time // when the node last had the secret
}

// Run renews the node's entry until ctx ends, and then removes it.
func (r *Roster) Run(ctx context.Context) error {
	// The features that need Valkey log its failures.
	conn, err := link.New(link.Config{Target: r.Target, Timeout: rosterTimeout})
	if err != nil {
		return fmt.Errorf("connect to Valkey: %w", err)
	}
	defer conn.Close()
	for {
		entry := r.entry(time.Now())
		err := r.renew(ctx, conn, entry)
		if ctxtime.Sleep(ctx, rosterInterval) {
			continue
		}
		if err == nil {
			r.remove(context.WithoutCancel(ctx), conn, entry)
		}
		return nil
	}
}

// entry updates the fingerprints, and returns the node's encoded entry.
func (r *Roster) entry(now time.Time) string {
	secrets := r.Secrets()
	if len(secrets) == 0 {
		secrets = []string{""} // nodes without any secret count as one fleet
	}
	if r.fingerprints == nil {
		r.fingerprints = make(map[string]fingerprint)
	}
	for _, secret := range secrets {
		f, known := r.fingerprints[secret]
		if !known {
			sum, _ := pbkdf2.Key(sha256.New, secret, []byte("aquifer roster "+r.Key), fingerprintRounds, 4)
			f.text = "#" + hex.EncodeToString(sum)
		}
		f.heldAt = now
		r.fingerprints[secret] = f
	}
	maps.DeleteFunc(r.fingerprints, func(_ string, f fingerprint) bool { return now.Sub(f.heldAt) > fingerprintMemory })
	r.Self.Fingerprints = nil
	for _, f := range r.fingerprints {
		r.Self.Fingerprints = append(r.Self.Fingerprints, f.text)
	}
	slices.Sort(r.Self.Fingerprints)
	text, _ := json.Marshal(r.Self) // strings always encode
	return string(text)
}

// renew writes the node's entry, and looks for another fleet. After an error the node reports none.
func (r *Roster) renew(ctx context.Context, conn *link.Link, entry string) error {
	args := []string{entry, strconv.FormatInt(rosterTTL.Milliseconds(), 10), strconv.FormatInt(r.firstRenewal, 10)}
	args = append(args, r.Self.Fingerprints...)
	reply, err := link.Do(ctx, conn, func(ctx context.Context, c valkey.Client) ([]string, error) {
		return renewScript.Exec(ctx, c, []string{r.Key}, args).AsStrSlice()
	})
	if err != nil || len(reply) == 0 {
		r.other.Store(nil)
		return err
	}
	if r.firstRenewal == 0 {
		r.firstRenewal, _ = strconv.ParseInt(reply[0], 10, 64)
	}
	other := r.firstOverlapping(reply[1:])
	previous := r.other.Swap(other)
	if other != nil && previous == nil {
		r.Logger.Warn("another fleet uses this fleet's key names in Valkey; "+
			"give one of them its own AQUIFER_FLEET_NAME",
			"node", other.Node, "address", other.Address)
	}
	return nil
}

// firstOverlapping returns an entry that has one of this node's prefixes, or nil. All nodes choose the same one.
func (r *Roster) firstOverlapping(entries []string) *RosterEntry {
	used := func(prefix string) bool { return slices.Contains(r.Self.Prefixes, prefix) }
	slices.Sort(entries)
	for _, text := range entries {
		var e RosterEntry
		if json.Unmarshal([]byte(text), &e) == nil && slices.ContainsFunc(e.Prefixes, used) {
			return &e
		}
	}
	return nil
}

// remove deletes the node's entry, which otherwise expires.
func (r *Roster) remove(ctx context.Context, conn *link.Link, entry string) {
	_, _ = link.Do(ctx, conn, func(ctx context.Context, c valkey.Client) (int64, error) {
		return c.Do(ctx, c.B().Zrem().Key(r.Key).Member(entry).Build()).AsInt64()
	})
}

// Diagnose adds the fault of another fleet to GET /fleet/health.
func (r *Roster) Diagnose(f *fleetwire.Findings) {
	other := r.other.Load()
	if other == nil {
		return
	}
	node := strconv.Quote(other.Node)
	if other.Address != "" {
		node += " at " + strconv.Quote(other.Address)
	}
	f.Faultf("Another fleet uses this fleet's key names in Valkey, so each can mistake the other's jobs and chats for "+
		"its own. Its node %s shares no secret with this fleet. Stop one of the fleets, and start all of its nodes "+
		"with a new name in AQUIFER_FLEET_NAME. Its transcripts do not move, "+
		"so read deploy/valkey/README.md first.", node)
}
