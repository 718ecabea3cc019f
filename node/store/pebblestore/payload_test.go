package pebblestore

import (
	"bytes"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// payloadValues returns the number of values that hold payloads, and the size of the largest.
func payloadValues(t *testing.T, s *Store) (n, largest int) {
	t.Helper()
	for _, kind := range []byte{kindPayload, kindParts, kindKept} {
		it, err := s.iterate([]byte{kind})
		mustSucceed(t, err)
		for ok := it.First(); ok; ok = it.Next() {
			n++
			largest = max(largest, len(it.Value()))
		}
		mustSucceed(t, it.Close())
	}
	return n, largest
}

func mustSucceed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func openInMemory(t *testing.T, fs vfs.FS) *Store {
	t.Helper()
	s, err := Open(t.Context(), Options{Dir: "data", FS: fs})
	mustSucceed(t, err)
	t.Cleanup(func() { mustSucceed(t, s.Close()) })
	return s
}

// finishWith stores a finished job whose pending webhook has the given payload.
func finishWith(t *testing.T, s *Store, id job.ID, payload []byte) {
	t.Helper()
	j := &job.Job{ID: id, Deadline: time.Now().Add(time.Hour).UnixMilli(), Request: job.Request{
		UserID: "u", KeyName: id.String(), URL: "http://t.test", WebhookURL: "http://r.test",
	}}
	in, err := s.Insert(t.Context(), j, store.Default)
	mustSucceed(t, err)
	mustSucceed(t, s.Begin(t.Context(), in.Entry, job.State{Tried: 1}, time.Now()))
	_, err = s.Finish(t.Context(), store.Finish{Job: j, Payload: payload, Next: job.State{
		Status: job.Completed, Tried: 1, ExpiresAt: time.Now().Add(time.Hour).UnixMilli(),
		Result: &job.Result{Status: 200, Body: payload[:2], Truncated: true},
	}})
	mustSucceed(t, err)
}

func TestLargePayloadIsStoredInPartsAndLeavesNone(t *testing.T) {
	id := job.ID{1}
	settle := func(s *Store, state job.WebhookState) *Store {
		mustSucceed(t, s.Settle(t.Context(), id, job.Webhook{State: state}))
		return s
	}
	for name, end := range map[string]func(*Store, vfs.FS, []byte) *Store{
		"delivered": func(s *Store, _ vfs.FS, _ []byte) *Store { return settle(s, job.WebhookDelivered) },
		"delivered after a restart": func(s *Store, fs vfs.FS, payload []byte) *Store {
			mustSucceed(t, s.Close())
			s = openInMemory(t, fs)
			if got, err := s.Payload(t.Context(), id); !bytes.Equal(got, payload) {
				t.Errorf("read %d of %d bytes, %v", len(got), len(payload), err)
			}
			return settle(s, job.WebhookDelivered)
		},
		"failed and expired": func(s *Store, _ vfs.FS, _ []byte) *Store {
			_, err := settle(s, job.WebhookFailed).Expire(t.Context(), time.Now().Add(1000*time.Hour), 10)
			mustSucceed(t, err)
			return s
		},
	} {
		for _, size := range []int{partBytes, partBytes + 1, 4 * partBytes} {
			payload := make([]byte, size)
			_, _ = rand.NewChaCha8([32]byte{}).Read(payload)
			fs := vfs.NewMem()
			s := openInMemory(t, fs)
			finishWith(t, s, id, payload)
			if _, largest := payloadValues(t, s); largest != partBytes {
				t.Errorf("%s, %d bytes: the largest value has %d", name, size, largest)
			}
			if n, _ := payloadValues(t, end(s, fs, payload)); n != 0 {
				t.Errorf("%s, %d bytes: %d values are left", name, size, n)
			}
		}
	}
}

// Earlier releases stored a payload of any size as one value.
func TestLargePayloadInOneValueIsRead(t *testing.T) {
	id := job.ID{1}
	s := openInMemory(t, vfs.NewMem())
	finishWith(t, s, id, []byte("small"))
	payload := bytes.Repeat([]byte("x"), 3*partBytes)
	mustSucceed(t, s.db.Set(appendID(nil, kindPayload, id), payload, nil))
	if got, err := s.Payload(t.Context(), id); !bytes.Equal(got, payload) {
		t.Errorf("read %d bytes, %v", len(got), err)
	}
}

func TestKeptResultLeavesNothingBehindItsJob(t *testing.T) {
	j := &job.Job{ID: job.ID{1}, Deadline: time.Now().Add(time.Hour).UnixMilli(), Request: job.Request{
		UserID: "u", KeyName: "k", URL: "http://t.test",
	}}
	for name, remove := range map[string]func(*Store) error{
		"expired": func(s *Store) error {
			_, err := s.Expire(t.Context(), time.Now().Add(2*time.Hour), 10)
			return err
		},
		"deleted by v0.12.0": func(s *Store) error {
			mustSucceed(t, s.db.Delete(appendID(nil, kindJob, j.ID), nil))
			return s.removeOrphans(t.Context())
		},
	} {
		s := openInMemory(t, vfs.NewMem())
		in, err := s.Insert(t.Context(), j, store.Default)
		mustSucceed(t, err)
		mustSucceed(t, s.Begin(t.Context(), in.Entry, job.State{Tried: 1}, time.Now()))
		_, err = s.Finish(t.Context(), store.Finish{Job: j, Payload: make([]byte, partBytes+1), Next: job.State{
			Status: job.Completed, Tried: 1, ExpiresAt: time.Now().Add(time.Hour).UnixMilli(),
			Result: &job.Result{Status: 200, Truncated: true, Length: partBytes + 1, Rest: job.RestInPayload},
		}})
		mustSucceed(t, err)
		mustSucceed(t, s.removeOrphans(t.Context()))
		if n, _ := payloadValues(t, s); n != 4 {
			t.Errorf("%s: %d values, want the index, the length and two parts", name, n)
		}
		mustSucceed(t, remove(s))
		if n, _ := payloadValues(t, s); n != 0 {
			t.Errorf("%s: %d values are left", name, n)
		}
	}
}
