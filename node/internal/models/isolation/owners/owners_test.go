package owners

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"net/http/httptest"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// disk holds records, and counts its writes.
type disk struct {
	store.Store
	values map[string][]byte
	keys   []string // sorted
	writes int
	err    error
}

func newDisk() *disk { return &disk{values: map[string][]byte{}} }

func (d *disk) Finish(ctx context.Context, f store.Finish) (job.Entry, error) {
	return job.Entry{}, d.WritePairs(ctx, f.Pairs)
}

func (d *disk) WritePairs(_ context.Context, records []store.Pair) error {
	if d.err != nil {
		return d.err
	}
	for _, r := range records {
		if d.values[string(r.Key)] = r.Value; r.Value == nil {
			delete(d.values, string(r.Key))
		}
	}
	d.keys, d.writes = slices.Sorted(maps.Keys(d.values)), d.writes+1
	return nil
}

func (d *disk) ReadPairs(_ context.Context, from, _ []byte, limit int) (records []store.Pair, _ error) {
	start, _ := slices.BinarySearch(d.keys, string(from))
	for _, key := range d.keys[start:min(start+limit, len(d.keys))] {
		records = append(records, store.Pair{Key: []byte(key), Value: d.values[key]})
	}
	return records, nil
}

func TestRecordIsWrittenOnceAlsoAfterAFullDisk(t *testing.T) {
	for _, err := range []error{nil, errors.New("full")} {
		d, j := newDisk(), &job.Job{Request: job.Request{Route: "llm"}}
		table := NewTable(d)
		table.Set(j.ID, KeyOf("file"), Record{At: 1})
		table.Set(j.ID, KeyOf("response"), Record{At: 1, Expires: 100})
		d.err = err
		table.Wrap(d).Finish(t.Context(), store.Finish{Job: j})
		d.err = nil
		if table.Save(t.Context()); d.writes != 1 || len(d.keys) != 2 {
			t.Errorf("after %v: %d writes have stored %d records, want 1 and 2", err, d.writes, len(d.keys))
		}
		table.expire(t.Context(), time.Unix(100, 0))
		if found, _ := NewTable(d).Get(t.Context(), KeyOf("file")); len(found) != 1 || len(d.keys) != 1 {
			t.Errorf("%d records are left, want only the file's", len(d.keys))
		}
	}
}

// objects counts the records other than checkpoints.
func (d *disk) objects() (n int) {
	for _, value := range d.values {
		if !bytes.HasPrefix(value, checkpointUser[:]) {
			n++
		}
	}
	return n
}

type onePeer struct {
	*Syncer
	received int // bytes
}

func (*onePeer) PeerIDs() []string { return []string{"peer"} }

func (p *onePeer) Post(_ context.Context, _, path string, body []byte) ([]byte, error) {
	p.received += len(body)
	w := httptest.NewRecorder()
	p.ServeHTTP(w, httptest.NewRequest("POST", path, bytes.NewReader(body)))
	return w.Body.Bytes(), nil
}

func TestEachNewProcessGetsAllRecords(t *testing.T) {
	table, other := NewTable(newDisk()), new(onePeer)
	s := NewSyncer(table, "self", other, nil, func() bool { return true })
	for i := range pageSize + 1 {
		table.Set(job.ID{}, KeyOf(strconv.Itoa(i)), Record{At: 1})
	}
	for range 2 { // first from memory, and then from the store
		d := newDisk()
		other.Syncer = NewSyncer(NewTable(d), "peer", nil, nil, nil)
		if s.Flush(t.Context()); d.objects() != pageSize+1 {
			t.Errorf("the peer has %d records, want %d", d.objects(), pageSize+1)
		}
		table.Save(t.Context())
	}
}

func TestRestartSendsOnlyWhatThePeerLacks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const each = 3000
		mine, theirs, other, made := newDisk(), newDisk(), new(onePeer), 0
		create := func() {
			table := NewTable(mine)
			for range each {
				made++
				table.Set(job.ID{}, KeyOf(strconv.Itoa(made)), Record{At: time.Now().UnixNano()})
			}
			table.Save(t.Context())
			time.Sleep(time.Hour)
		}
		restartBoth := func(peerDisk *disk) (received int) {
			t.Helper()
			*other = onePeer{Syncer: NewSyncer(NewTable(peerDisk), "peer", nil, nil, nil)}
			NewSyncer(NewTable(mine), "self", other, nil, func() bool { return true }).Flush(t.Context())
			if peerDisk.objects() != made {
				t.Fatalf("the peer has %d records, want %d", peerDisk.objects(), made)
			}
			return other.received
		}
		create()
		all := restartBoth(theirs)
		backup := &disk{values: maps.Clone(theirs.values), keys: theirs.keys}
		if got := restartBoth(theirs); got > all/100 {
			t.Errorf("a restart has sent %d bytes, and the first start %d", got, all)
		}
		create()
		for _, d := range []*disk{theirs, backup} {
			if got := restartBoth(d); got > all*11/10 {
				t.Errorf("%d missed records took %d bytes, and as many took %d before", each, got, all)
			}
		}
		restartBoth(newDisk())

		third := newDisk() // an empty disk must not get another disk's checkpoint from a third node
		other.Syncer = NewSyncer(NewTable(third), "peer", nil, nil, nil)
		NewSyncer(NewTable(theirs), "third", other, nil, func() bool { return true }).Flush(t.Context())
		if found, _ := NewTable(third).Get(t.Context(), KeyOf("checkpoint", "self", "peer")); len(found) > 0 {
			t.Error("a checkpoint was passed on")
		}
	})
}
