package pebblelog

import "github.com/cespare/xxhash/v2"

// maxCached bounds a cache to about 10 MB, in units of one message ID. A session counts as sessionCost of them.
const maxCached, sessionCost = 1 << 19, 64

// cache spares an append its two lookups: the head, and the ID of a new command. It follows every write of a txn, and
// belongs to the committer. The zero value is empty.
type cache struct {
	sessions map[sessionKey]*cachedSession
	added    int // since the cache was empty
}

type cachedSession struct {
	head head
	// ids has a hash of each command's key, and perhaps of deleted ones. It is nil unless all are known.
	ids map[uint64]struct{}
}

// get is txn.get. It returns false if the database must be read.
func (c *cache) get(key []byte, v any) bool {
	s := c.sessions[sessionKey(key[1:])]
	if s == nil {
		return false
	}
	switch v := v.(type) {
	case *head:
		*v = s.head
		return true
	case *command:
		_, mayExist := s.ids[xxhash.Sum64(key)]
		return s.ids != nil && !mayExist
	}
	return false
}

// set follows txn.set.
func (c *cache) set(key []byte, v any) {
	s := c.sessions[sessionKey(key[1:])]
	switch v := v.(type) {
	case *head:
		if s == nil {
			if s = new(cachedSession); c.sessions == nil {
				c.sessions = make(map[sessionKey]*cachedSession)
			}
			c.sessions[sessionKey(key[1:])] = s
			c.added += sessionCost
		}
		s.head = *v
	case *command:
		if s != nil && s.ids != nil {
			c.added -= len(s.ids)
			s.ids[xxhash.Sum64(key)] = struct{}{}
			c.added += len(s.ids)
		}
	}
}

// resetIDs empties the IDs of a session. The caller must then pass all of its commands to set.
func (c *cache) resetIDs(key sessionKey) {
	if s := c.sessions[key]; s != nil {
		c.added -= len(s.ids)
		s.ids = make(map[uint64]struct{})
	}
}
