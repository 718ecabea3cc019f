package pebblestore

import (
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"strings"

	"github.com/cockroachdb/pebble/v2"

	"github.com/aquifer-fleet/aquifer/internal/disk/purge"
)

// contentKinds are the kinds of key whose values hold parts of a request or a response. The other kinds hold only IDs, hashes,
// times and host names. Some of them are spread evenly over the jobs, so a purge would have to rewrite all their tables.
const contentKinds = string(kindLedger) + string(kindJob) + string(kindPayload) + string(kindParts) +
	string(kindState) + string(kindWebhook) + string(kindExpiry) + string(kindDigest) + string(kindUnsuccessful)

var errWritesBlocked = errors.New("the store's writes are blocked")

// deletesContent reports whether w needs a purge.
func (w write) deletesContent() bool {
	return w.kind != pebble.InternalKeyKindSet && strings.IndexByte(contentKinds, w.key[0]) >= 0
}

// purgeLoop removes deleted records from the disk until the store closes.
func (s *Store) purgeLoop() {
	ctx, cancel := s.untilClosing(context.Background())
	defer cancel()
	s.committer.purges.Run(ctx, s.volume.logger, func(ctx context.Context) (int64, error) {
		if s.volume.writesBlocked() {
			return 0, errWritesBlocked
		}
		return s.purge(ctx)
	})
}

// markOverwrite makes the next purge remove the job records that c replaces, even after a crash.
func (c *change) markOverwrite() {
	c.set(metaKey(metaOverwritten), binary.AppendUvarint(nil, rand.Uint64())) //nolint:gosec // it only has to differ
}

// purge runs one purge, and returns its cost.
func (s *Store) purge(ctx context.Context) (cost int64, err error) {
	database := purge.Pebble{DB: s.db, FS: s.logs, Dir: s.volume.dir, Kinds: contentKinds}
	overwritten, err := s.meta(metaOverwritten)
	purged, purgedErr := s.meta(metaPurged)
	if err == nil && purgedErr == nil && overwritten == purged {
		return database.Purge(ctx)
	}
	database.Overwritten = string(kindJob)
	cost, err = database.Purge(ctx)
	if err != nil {
		return cost, err
	}
	c := s.newChange()
	c.set(metaKey(metaPurged), binary.AppendUvarint(nil, overwritten))
	_, err = s.commit(ctx, c)
	return cost, err
}
