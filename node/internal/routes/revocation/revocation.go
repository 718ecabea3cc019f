// Package revocation records when users have lost their last token.
//
// A node revokes only a user whose token it has had, because a token that it lacks may be new. It stores its users, and so notices a
// token that was removed while it was down. A revocation covers the work accepted until then: an API token may still act for the user.
// The members of a cluster reload one after another and forward work meanwhile, so they share the latest time.
package revocation

import (
	"context"
	"maps"
	"net/http"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// PeerPath is the route at which members exchange revocations.
const PeerPath = "/internal/revocations"

const (
	storeKey = "revocations"
	// retention outlasts a queued call or a batch.
	retention = 31 * 24 * time.Hour
	// syncInterval is how often Run repeats the exchange and a step that has failed. It also limits one exchange.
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

// List holds the users of a node. It is safe for concurrent use.
type List struct {
	store   store.KeyValues // may be nil
	changed chan struct{}

	mu      sync.RWMutex // guards the fields below
	users   records
	streams map[*stream]struct{}
}

// Open reads the List in s, which may be nil.
func Open(ctx context.Context, s store.KeyValues) (*List, error) {
	l := &List{store: s, changed: make(chan struct{}, 1), users: records{}, streams: map[*stream]struct{}{}}
	if s == nil {
		return l, nil
	}
	pairs, err := s.ReadPairs(ctx, []byte(storeKey), []byte(storeKey+"\x00"), 1)
	if err == nil && len(pairs) > 0 {
		err = cbor.Unmarshal(pairs[0].Value, &l.users)
	}
	return l, err
}

// SetUsers revokes the users who no longer have a token. A value of current is true for a user token. A nil List does nothing.
func (l *List) SetUsers(current map[string]bool, now time.Time) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for user, r := range l.users {
		if r.RevokedAt == 0 {
			l.users[user] = record{UserToken: r.UserToken, RevokedAt: now.UnixMilli()}
		} else if r.expired(now) {
			delete(l.users, user)
		}
	}
	for user, userToken := range current {
		l.users[user] = record{UserToken: userToken}
	}
	l.endStreams()
	chans.Notify(l.changed)
}

func (r record) expired(now time.Time) bool { return now.Sub(time.UnixMilli(r.RevokedAt)) > retention }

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
	r := l.users[user]
	return r, r.covers(at)
}

func (r record) covers(at int64) bool { return r.RevokedAt != 0 && r.RevokedAt >= at }

// Run stores and shares the List until ctx ends. It calls cancelCalls for each revocation until that succeeds. peers may be nil.
func (l *List) Run(ctx context.Context, peers exchange.Peers, cancelCalls func(ctx context.Context, user string) error) {
	var saved records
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
		if users := l.snapshot(); !maps.Equal(users, saved) && l.save(ctx, users) == nil {
			saved = users
		}
		revoked := l.revoked()
		for user, r := range revoked {
			if cancelled[user] != r && cancelCalls(ctx, user) == nil {
				cancelled[user] = r
			}
		}
		if peers != nil && len(revoked) > 0 {
			share(ctx, peers, revoked)
		}
	}
}

func (l *List) snapshot() records {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return maps.Clone(l.users)
}

func (l *List) revoked() records {
	users, now := l.snapshot(), time.Now()
	maps.DeleteFunc(users, func(_ string, r record) bool { return r.RevokedAt == 0 || r.expired(now) })
	return users
}

func (l *List) save(ctx context.Context, users records) error {
	value, err := cbor.Marshal(users)
	if err != nil || l.store == nil {
		return err
	}
	return l.store.WritePairs(ctx, []store.Pair{{Key: []byte(storeKey), Value: value}})
}

func share(ctx context.Context, peers exchange.Peers, revoked records) {
	ctx, cancel := context.WithTimeout(ctx, syncInterval)
	defer cancel()
	exchange.AskAll(peers, func(id string) (records, error) { return exchange.Send(ctx, peers, id, PeerPath, revoked) })
}

// ServeHTTP adopts a peer's revocations, except those of users who have a token on this node.
func (l *List) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	exchange.Serve(w, r, func(revoked records) (records, error) {
		l.mu.Lock()
		defer l.mu.Unlock()
		for user, theirs := range revoked {
			ours, known := l.users[user]
			hasToken := known && ours.RevokedAt == 0
			if !hasToken && theirs.RevokedAt > ours.RevokedAt {
				l.users[user] = theirs
				chans.Notify(l.changed)
			}
		}
		l.endStreams()
		return records{}, nil
	})
}
