package valkey

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"strconv"
	"time"

	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeyscript"
)

// errNoHashTag means that the server is a Valkey Cluster and no hash tag is configured.
var errNoHashTag = errors.New("a Valkey Cluster needs a hash tag, so that all keys of a script are in one slot")

// store reads and writes the cluster's shared state in Valkey. It holds no state of its own.
type store struct {
	link    *link.Link
	prefix  string
	tagged  bool     // the prefix has a hash tag
	aliases []string // Config.Aliases

	heartbeatLua, leaveLua, assignLua, assignedLua, renewLua, releaseLua *valkey.Lua
}

func newStore(c Config) *store {
	return &store{
		link: c.Link, prefix: c.Prefix, tagged: c.HashTag != "", aliases: c.Aliases,
		// The scripts are idempotent, so the client may retry them after a lost connection.
		heartbeatLua: valkey.NewLuaScriptRetryable(heartbeatScript),
		leaveLua:     valkey.NewLuaScriptRetryable(leaveScript),
		assignLua:    valkey.NewLuaScriptRetryable(assignScript),
		assignedLua:  valkey.NewLuaScriptRetryable(assignedScript),
		renewLua:     valkey.NewLuaScriptRetryable(renewScript),
		releaseLua:   valkey.NewLuaScriptRetryable(releaseScript),
	}
}

// hashOf returns the hash that identifies a routing key in Valkey.
func hashOf(key string) string {
	sum := sha256.Sum256([]byte(key))
	return hex.EncodeToString(sum[:])
}

// record is a heartbeat as stored in Valkey.
type record struct {
	cluster.Member
	ReportedAt int64    `json:"reported_at,omitempty"` // Unix ms, by the member's clock
	Aliases    []string `json:"aliases,omitempty"`     // read only by the scripts
}

// parseRecord parses and validates an untrusted heartbeat record.
func parseRecord(text string) (cluster.Member, bool) {
	var r record
	if json.Unmarshal([]byte(text), &r) != nil {
		return cluster.Member{}, false
	}
	address, err := cluster.ParseAddress(r.Address)
	if err != nil {
		return cluster.Member{}, false
	}
	r.Address = address
	return r.Member, r.Check() == nil
}

// heartbeatReply is the result of writing a heartbeat.
type heartbeatReply struct {
	// taken is the address of another node that has this node's ID, or empty if there is none.
	taken string
	// known is true if Valkey already had a heartbeat from this node.
	known   bool
	members []liveMember
}

// liveMember is a member and the remaining TTL of its heartbeat.
type liveMember struct {
	cluster.Member
	ttl time.Duration
}

// heartbeat writes a node's heartbeat and reads all heartbeats.
func (s *store) heartbeat(ctx context.Context, self cluster.Member, ttl time.Duration) (heartbeatReply, error) {
	text, err := json.Marshal(record{self, time.Now().UnixMilli(), s.aliases})
	if err != nil {
		return heartbeatReply{}, err
	}
	parts, err := run(ctx, s, s.heartbeatLua, "instances",
		[]string{self.ID, self.Address, string(text), milliseconds(ttl)}, valkey.ValkeyResult.ToArray)
	if err != nil {
		return heartbeatReply{}, err
	}
	return parseHeartbeatReply(parts)
}

var errBadReply = errors.New("valkey: unexpected reply format")

func parseHeartbeatReply(parts []valkey.ValkeyMessage) (h heartbeatReply, err error) {
	if len(parts) != 3 {
		return h, errBadReply
	}
	taken, err1 := parts[0].ToString()
	known, err2 := parts[1].AsInt64()
	list, err3 := parts[2].ToArray()
	if err := errors.Join(err1, err2, err3); err != nil || len(list)%2 != 0 {
		return h, errors.Join(errBadReply, err)
	}
	h.known = known == 1
	if other, ok := parseRecord(taken); ok {
		h.taken = other.Address
	}
	for i := 0; i < len(list); i += 2 {
		text, _ := list[i].ToString()
		left, _ := list[i+1].AsInt64()
		if m, ok := parseRecord(text); ok {
			h.members = append(h.members, liveMember{m, time.Duration(left) * time.Millisecond})
		}
	}
	return h, nil
}

// leave removes a node.
func (s *store) leave(ctx context.Context, self cluster.Member) error {
	_, err := run(ctx, s, s.leaveLua, "instances", []string{self.ID, self.Address}, valkey.ValkeyResult.AsInt64)
	return err
}

// assignReply is the result of an owner lookup.
type assignReply struct {
	owner cluster.Member
	found bool // false if no candidate is alive or there are unknown nodes
	// hasUnknown is true if there are live nodes that the caller does not know. unknown lists those with valid records.
	hasUnknown bool
	unknown    []cluster.Member
}

// assign looks up or assigns a tenant's owner. If known is not empty and omits a live node, assign makes no new assignment.
func (s *store) assign(ctx context.Context, t assignment, candidates []cluster.Member, known []string) (a assignReply, err error) {
	args := make([]string, 0, 3+2*len(candidates)+len(known))
	args = append(args, t.hash, milliseconds(t.ttl), strconv.Itoa(len(candidates)))
	for _, m := range candidates {
		args = append(args, m.ID, strconv.Itoa(m.Weight()))
	}
	texts, err := run(ctx, s, s.assignLua, "assignment:"+t.hash, append(args, known...), valkey.ValkeyResult.AsStrSlice)
	if err == nil && len(texts) == 0 {
		err = errBadReply
	}
	if err != nil {
		return assignReply{}, err
	}
	a.owner, a.found = parseRecord(texts[0])
	a.hasUnknown = len(texts) > 1
	for _, text := range texts[1:] {
		if m, ok := parseRecord(text); ok {
			a.unknown = append(a.unknown, m)
		}
	}
	return a, nil
}

// assignment identifies a tenant by its hash and gives the lifetime of its assignment.
type assignment struct {
	hash string
	ttl  time.Duration
}

// errDataLost means that Valkey has lost an owner's heartbeat, and so possibly its assignments.
var errDataLost = errors.New("valkey has lost its data")

// renew extends an owner's assignments. It returns 1 for each tenant that the owner keeps, and 0 for the others. The error is
// errDataLost if Valkey has no heartbeat from the owner.
func (s *store) renew(ctx context.Context, owner string, hashes []string, ttl time.Duration, reclaim bool) ([]int64, error) {
	kept, err := run(ctx, s, s.renewLua, "instances", append([]string{owner, milliseconds(ttl), flag(reclaim)}, hashes...), valkey.ValkeyResult.AsIntSlice)
	switch {
	case err == nil && len(kept) == 0:
		err = errDataLost
	case err == nil && len(kept) != len(hashes):
		err = errBadReply
	}
	return kept, err
}

// release deletes an owner's assignments. Without force, an assignment that Canalis made is left to expire.
func (s *store) release(ctx context.Context, owner string, force bool, hashes ...string) error {
	_, err := run(ctx, s, s.releaseLua, "instances", append([]string{owner, flag(force)}, hashes...), valkey.ValkeyResult.AsInt64)
	return err
}

// run executes a script on a key and decodes the reply with read.
func run[T any](
	ctx context.Context, s *store, script *valkey.Lua, key string, args []string, read func(valkey.ValkeyResult) (T, error),
) (T, error) {
	return link.Do(ctx, s.link, func(ctx context.Context, c valkey.Client) (T, error) {
		if c.Mode() == valkey.ClientModeCluster && !s.tagged {
			var none T
			return none, errNoHashTag
		}
		return read(script.Exec(ctx, c, valkeyscript.Keys(s.prefix+key), append([]string{s.prefix}, args...)))
	})
}

func milliseconds(d time.Duration) string { return strconv.FormatInt(d.Milliseconds(), 10) }

// flag formats a boolean argument of a script.
func flag(set bool) string {
	if set {
		return "1"
	}
	return "0"
}
