package pebblestore

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// partBytes is the largest value of a payload. A flush or a compaction holds several copies of each value that it
// touches, so values of 16 MiB would take over 100 MB.
const partBytes = 256 << 10

func partKey(id job.ID, offset int) []byte {
	return binary.BigEndian.AppendUint64(appendID(nil, kindParts, id), uint64(offset))
}

// setPayload adds a job's full response body to c.
func (c *change) setPayload(id job.ID, payload []byte) {
	var buf [1 + idLen]byte
	if len(payload) <= partBytes {
		c.set(appendID(buf[:0], kindPayload, id), payload)
		return
	}
	c.set(appendID(buf[:0], kindParts, id), binary.BigEndian.AppendUint64(nil, uint64(len(payload))))
	for at := 0; at < len(payload); at += partBytes {
		part := payload[at:min(at+partBytes, len(payload))]
		c.parts = append(c.parts, write{kind: pebble.InternalKeyKindSet, key: partKey(id, at), value: part})
	}
}

// partsLength returns the length of a payload that is stored in parts, or store.ErrNotFound.
func (s *Store) partsLength(id job.ID) (length int, err error) {
	err = s.get(appendID(nil, kindParts, id), func(value []byte) error {
		if len(value) != 8 {
			return errMalformed
		}
		length = int(binary.BigEndian.Uint64(value))
		return nil
	})
	return length, err
}

// readPayload returns a job's full response body, or store.ErrNotFound.
func (s *Store) readPayload(id job.ID) (body []byte, err error) {
	err = s.get(appendID(nil, kindPayload, id), func(value []byte) error {
		body = bytes.Clone(value)
		return nil
	})
	if !errors.Is(err, store.ErrNotFound) {
		return body, err
	}
	length, err := s.partsLength(id)
	body = make([]byte, 0, length)
	for at := 0; at < length && err == nil; at += partBytes {
		err = s.get(partKey(id, at), func(value []byte) error {
			body = append(body, value...)
			return nil
		})
	}
	if err != nil {
		return nil, err
	}
	return body, nil
}

// ReadPayload implements store.PayloadReader.
func (s *Store) ReadPayload(ctx context.Context, id job.ID, offset int64, p []byte) (n int, err error) {
	leave, err := s.beginRead(ctx)
	if err != nil {
		return 0, err
	}
	defer leave()
	start := offset - offset%partBytes
	read := func(value []byte) error {
		if offset-start >= int64(len(value)) {
			return store.ErrNotFound
		}
		n = copy(p, value[offset-start:])
		return nil
	}
	if err = s.get(partKey(id, int(start)), read); errors.Is(err, store.ErrNotFound) {
		start = 0
		err = s.get(appendID(nil, kindPayload, id), read)
	}
	return n, err
}

// removePayload adds the deletion of a job's full response body to c. Parts whose length is unreadable stay on disk, like
// any corrupt record.
func (s *Store) removePayload(c *change, id job.ID) {
	var buf [1 + idLen]byte
	s.reclaimer.compacted.Store(false)
	c.remove(appendID(buf[:0], kindPayload, id))
	c.remove(appendID(buf[:0], kindKept, id))
	length, err := s.partsLength(id)
	if err != nil {
		return
	}
	s.reclaimer.bytes.Add(int64(length))
	c.remove(appendID(buf[:0], kindParts, id))
	for at := 0; at < length; at += partBytes {
		c.remove(partKey(id, at))
	}
}
