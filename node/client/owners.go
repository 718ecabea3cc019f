package client

import (
	"net/http"
	"strings"
	"sync"
	"time"
)

const (
	// ownerTTL limits how long a hint can keep a user in a distant region.
	ownerTTL = time.Minute
	// maxOwners is the number of users at which the cache is emptied.
	maxOwners = 10_000
	// maxNodeID is the length of the longest valid node ID.
	maxNodeID = 128
)

// ownerCache remembers the node that owns each user, so that a load balancer can send the user's jobs straight there.
// The user is empty if the token supplies it.
type ownerCache struct {
	mu     sync.Mutex // guards byUser
	byUser map[string]cachedOwner
}

type cachedOwner struct {
	id      string
	expires time.Time
}

// hint adds the headers that ask for the user's owner, and returns its ID. It returns "" if the owner is unknown.
func (o *ownerCache) hint(h http.Header, user string) string {
	o.mu.Lock()
	defer o.mu.Unlock()
	id := o.lookup(user)
	if id != "" {
		h.Set("X-Aquifer-Prefer-Node", id)
		h.Set("Fly-Prefer-Instance-Id", id)
	}
	return id
}

// update records the outcome of a submission that was sent with hint. owner is empty after a failure.
//
// Only a submission without a hint adds an entry. A hinted one may end after its entry has expired, and would renew it.
func (o *ownerCache) update(user, hint, owner string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case !isNodeID(owner), hint != "" && hint != owner:
		delete(o.byUser, user)
	case hint == "" && o.lookup(user) == "":
		if o.byUser == nil || len(o.byUser) >= maxOwners {
			o.byUser = make(map[string]cachedOwner)
		}
		o.byUser[strings.Clone(user)] = cachedOwner{owner, time.Now().Add(ownerTTL)}
	}
}

// lookup returns the ID of the user's owner, or "". The caller must hold mu.
func (o *ownerCache) lookup(user string) string {
	if owner, ok := o.byUser[user]; ok && time.Now().Before(owner.expires) {
		return owner.id
	}
	return ""
}

func isNodeID(id string) bool {
	return id != "" && len(id) <= maxNodeID && !strings.ContainsFunc(id, func(r rune) bool { return r < '!' || r > '~' })
}
