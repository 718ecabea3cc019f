package pebblestore

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/internal/listing"
)

var _ store.Grouper = (*Store)(nil)

const (
	groupKeyLen    = 1 + len(job.GroupHash{}) + idLen
	memberValueLen = 8 + timeLen
)

// groupPrefix returns the prefix of a group's keys of kindMember or kindFollower.
func groupPrefix(kind byte, group job.GroupHash) []byte { return append([]byte{kind}, group[:]...) }

// groupKeys returns the keys that a job has in the index of groups.
func groupKeys(j *job.Job) (keys [][]byte) {
	r := &j.Request
	if r.Group != "" {
		keys = append(keys, append(groupPrefix(kindMember, job.HashGroup(r.UserID, r.Group)), j.ID[:]...))
	}
	if r.After != "" {
		keys = append(keys, append(groupPrefix(kindFollower, job.HashGroup(r.UserID, r.After)), j.ID[:]...))
	}
	return keys
}

// indexJob adds a job to the indexes of users and of groups.
func (c *change) indexJob(j *job.Job) {
	var buf [64]byte
	c.set(appendUser(buf[:0], j.Request.UserID, j.ID), nil)
	for _, key := range groupKeys(j) {
		value := binary.BigEndian.AppendUint64(buf[:0], j.Request.Key().Hash().Prefix())
		c.set(key, binary.BigEndian.AppendUint64(value, uint64(max(j.Deadline, 0))))
	}
}

// unindexJob undoes indexJob. groups is the result of groupKeys.
func (c *change) unindexJob(userID string, id job.ID, groups [][]byte) {
	var buf [64]byte
	c.remove(appendUser(buf[:0], userID, id))
	for _, key := range groups {
		c.remove(key)
	}
}

// Members implements store.Grouper.
func (s *Store) Members(ctx context.Context, group job.GroupHash) (members []store.GroupMember, err error) {
	leave, err := s.beginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()
	index, err := s.iterate(groupPrefix(kindMember, group))
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, index.Close()) }()
	// A clone reads the same snapshot, so a member that has ended appears with the members that it has added.
	bounds := &pebble.IterOptions{LowerBound: []byte{kindDigest}, UpperBound: []byte{kindDigest + 1}}
	digests, err := index.Clone(pebble.CloneOptions{IterOptions: bounds})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, digests.Close()) }()
	now := time.Now().UnixMilli()
	for ok := index.First(); ok; ok = index.Next() {
		value := index.Value()
		if !s.validKey(index.Key()) || len(value) != memberValueLen {
			continue
		}
		m := store.GroupMember{Deadline: int64(binary.BigEndian.Uint64(value[8:]))}
		m.ID, m.Key = keyID(index.Key()), binary.BigEndian.Uint64(value)
		if d := digestAt(digests, m.ID); d.Valid() {
			m.Digest = d.Decode(m.ID)
		} else if err := digests.Error(); err != nil {
			return nil, err
		} else if m.Deadline < now && s.lacks(m.ID) {
			continue
		}
		members = append(members, m)
	}
	return members, nil
}

// digestAt returns the digest of a job, or nil. It is valid until the iterator moves.
func digestAt(it *pebble.Iterator, id job.ID) listing.Digest {
	var buf [1 + idLen]byte
	if key := appendID(buf[:0], kindDigest, id); it.SeekGE(key) && bytes.Equal(it.Key(), key) {
		return it.Value()
	}
	return nil
}

// lacks reports whether an indexed job is corrupt, or was deleted by a release without groups.
func (s *Store) lacks(id job.ID) bool {
	_, err := s.snapshot(id)
	return store.MovedOn(err)
}

// Followers implements store.Grouper.
func (s *Store) Followers(ctx context.Context) iter.Seq2[job.ID, error] {
	return scan(ctx, s, s.indexedID, []byte{kindOpenFollower})
}

// indexedID returns the job ID at the end of a key.
func (s *Store) indexedID(key, _ []byte) (job.ID, error) {
	if !wellFormed(key) {
		return job.ID{}, s.corrupt.report(key, errMalformed)
	}
	return keyID(key), nil
}

// FollowersOf implements store.Grouper.
func (s *Store) FollowersOf(ctx context.Context, group job.GroupHash) (ids []job.ID, _ error) {
	for id, err := range scan(ctx, s, s.indexedID, groupPrefix(kindFollower, group)) {
		if err != nil {
			return nil, err
		}
		ids = append(ids, id)
	}
	return ids, nil
}

// Retain implements store.Grouper.
func (s *Store) Retain(ctx context.Context, ids []job.ID, until time.Time) error {
	s.extended.Store(true)
	for chunk := range slices.Chunk(ids, expireChunk) {
		err := s.transitionMany(ctx, chunk, nil, func(c *change) (_ func(), err error) {
			for _, id := range chunk {
				err = errors.Join(err, s.retain(c, id, until.UnixMilli()))
			}
			return func() {}, err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// retain adds the longer retention of a locked job to c.
func (s *Store) retain(c *change, id job.ID, until int64) (err error) {
	var x job.Snapshot
	x.State, x.Webhook, err = s.readState(id)
	if err = ignoreNotFound(err); err == nil { // readState returns the state of an expired job too
		x.Job, _, err = s.getJob(id)
	}
	_, offered := s.offers.get(id)
	switch {
	case store.MovedOn(err):
		return nil
	case err != nil, offered, !x.State.Status.Ended():
		return err
	}
	was := x.State.ExpiresAt
	x.State = x.State.RetainedUntil(until)
	if x.Webhook.State != job.WebhookPending && x.State.ExpiresAt != was {
		c.singleDelete(appendTimed(nil, kindExpiry, was, id))
		err = s.setRecord(c, appendTimed(nil, kindExpiry, x.State.ExpiresAt, id), &x.Webhook, 0)
	}
	return errors.Join(err, s.restate(c, x))
}
