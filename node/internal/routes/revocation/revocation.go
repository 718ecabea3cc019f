// Package revocation records when users have lost their last token.
//
// A node revokes only a user whose token it has had, because a token that it lacks may be new. It stores its users, and so notices a
// token that was removed while it was down. A revocation covers the work accepted until then: an API token may still act for the user.
// The members of a cluster reload one after another and forward work meanwhile, so they share the latest time, through
// the replicated table. A node that still has a token of the user ignores that record.
//
// Revocations stay in their region. Another region may have other token files, and one name may stand for another user
// there. If that user has no token of their own, nothing would keep the record from cancelling their work.
//
// A node with a new ID and a new disk has never had the token, and cancels nothing. An operator who replaces nodes must therefore
// reload the old ones first.
package revocation

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// revokedKind has a record for each revoked user, with the time of the revocation and a revokedUser. Its
	// key is a hash of the user, because a store cannot purge its keys.
	revokedKind fleetstate.Kind = "revocation"
	// usersKind is the one record, without a key, of the users whose tokens this node has. Its value is the argument of
	// SetUsers.
	usersKind fleetstate.Kind = "token users"
	// formerKey is the pair in which releases up to v0.13.0 have stored the records as CBOR.
	formerKey = "revocations"
)

const (
	// retention outlasts a queued call or a batch.
	retention = 31 * 24 * time.Hour
	// syncInterval is how often Run repeats a step that has failed.
	syncInterval = 10 * time.Second
)

// record describes a user who has or had a token.
type record struct {
	// UserToken is false for a user who only stands for an API or admin token.
	UserToken bool `cbor:"1,keyasint,omitempty"`
	// RevokedAt is in Unix ms, and 0 while this node has a token of the user.
	RevokedAt int64 `cbor:"2,keyasint,omitempty"`
}

type records map[string]record

type revokedUser struct {
	User      string `cbor:"1,keyasint"`
	UserToken bool   `cbor:"2,keyasint,omitempty"`
}

// revocations returns the table's records for the revoked users.
func (rs records) revocations() (all []fleetstate.Record) {
	for user, r := range rs {
		if r.RevokedAt == 0 {
			continue
		}
		hash := sha256.Sum256([]byte(user))
		value, _ := cbor.Marshal(revokedUser{user, r.UserToken}) // it always encodes
		all = append(all, fleetstate.Record{
			Kind: revokedKind, Key: hex.EncodeToString(hash[:]), Scope: fanout.Region, Time: r.RevokedAt,
			Expires: r.RevokedAt + retention.Milliseconds(), Value: value,
		})
	}
	return all
}

func usersRecord(users map[string]bool) fleetstate.Record {
	value, _ := cbor.Marshal(users) // texts and bools always encode
	return fleetstate.Record{Kind: usersKind, Scope: fanout.Node, Value: value}
}

// List holds the users of a node. It is safe for concurrent use.
type List struct {
	table   *fleetstate.Table
	changed chan struct{}
	setting sync.Mutex // serializes SetUsers, which alone writes users

	mu      sync.RWMutex    // guards the fields below; the table's watcher takes it
	users   map[string]bool // the last argument of SetUsers
	revoked records
	streams map[*stream]struct{}
}

// Open reads the List in a table.
func Open(ctx context.Context, t *fleetstate.Table) (*List, error) {
	l := &List{table: t, changed: make(chan struct{}, 1), revoked: records{}, streams: map[*stream]struct{}{}}
	err := t.Migrate(ctx, formerKey, formerKey+"\x00", convertFormer)
	if r, ok := t.Get(usersKind, ""); ok && err == nil {
		err = cbor.Unmarshal(r.Value, &l.users)
	}
	t.Watch(revokedKind, l.add)
	return l, err
}

func convertFormer(pair store.Pair) ([]fleetstate.Record, error) {
	var former records
	if err := cbor.Unmarshal(pair.Value, &former); err != nil {
		return nil, err
	}
	users := make(map[string]bool)
	for user, r := range former {
		if r.RevokedAt == 0 {
			users[user] = r.UserToken
		}
	}
	latest := usersRecord(users)
	latest.Time = time.Now().UnixMilli() // after a rollback, the pair is later than the table
	return append(former.revocations(), latest), nil
}

func (l *List) add(changed []fleetstate.Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, version := range changed {
		var u revokedUser
		if cbor.Unmarshal(version.Value, &u) == nil {
			l.revoked[u.User] = record{UserToken: u.UserToken, RevokedAt: version.Time}
		}
	}
	l.endStreams()
	chans.Notify(l.changed)
}

// SetUsers revokes the users who no longer have a token. A value of current is true for a user token. A nil List does nothing.
func (l *List) SetUsers(current map[string]bool, now time.Time) {
	if l == nil {
		return
	}
	l.setting.Lock()
	defer l.setting.Unlock()
	if maps.Equal(current, l.users) {
		return
	}
	lost := make(records)
	for user, userToken := range l.users {
		if _, kept := current[user]; !kept {
			lost[user] = record{UserToken: userToken, RevokedAt: now.UnixMilli()}
		}
	}
	l.table.Merge(lost.revocations()...) // first, so that the next start repeats it after a crash
	l.table.Put(usersRecord(current))
	l.mu.Lock()
	defer l.mu.Unlock()
	l.users = maps.Clone(current)
	l.endStreams()
	chans.Notify(l.changed)
}

// recordOf returns what this node holds of a user. Its own token vetoes a revocation. The caller holds l.mu.
func (l *List) recordOf(user string) record {
	if userToken, hasToken := l.users[user]; hasToken {
		return record{UserToken: userToken}
	}
	return l.revoked[user]
}

// EndsBatch reports whether a user has lost the last token since a batch was created, in Unix ms. A nil List revokes nobody.
func (l *List) EndsBatch(user string, createdAt int64) bool {
	_, revoked := l.revokedSince(user, createdAt)
	return revoked
}

// EndsCall is EndsBatch for a route's call or socket, which outlasts the rotation of an API token.
func (l *List) EndsCall(user string, createdAt int64) bool {
	r, revoked := l.revokedSince(user, createdAt)
	return revoked && r.UserToken
}

func (l *List) revokedSince(user string, at int64) (record, bool) {
	if l == nil {
		return record{}, false
	}
	l.mu.RLock()
	defer l.mu.RUnlock()
	r := l.recordOf(user)
	return r, r.covers(at)
}

func (r record) covers(at int64) bool { return r.RevokedAt != 0 && r.RevokedAt >= at }

// Run calls cancelCalls for each revocation until that succeeds. It returns when ctx ends.
func (l *List) Run(ctx context.Context, cancelCalls func(ctx context.Context, user string) error) {
	cancelled := records{}
	ticker := time.NewTicker(syncInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-l.changed:
		case <-ticker.C:
		}
		for user, r := range l.snapshot() {
			if r.RevokedAt != 0 && cancelled[user] != r && cancelCalls(ctx, user) == nil {
				cancelled[user] = r
			}
		}
	}
}

// snapshot drops the expired revocations, and returns the record of each user.
func (l *List) snapshot() records {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.revoked, func(_ string, r record) bool {
		return time.Since(time.UnixMilli(r.RevokedAt)) > retention
	})
	all := maps.Clone(l.revoked)
	for user := range l.users {
		all[user] = l.recordOf(user)
	}
	return all
}
