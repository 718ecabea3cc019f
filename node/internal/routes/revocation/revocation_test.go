package revocation

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
	"github.com/aquifer-fleet/aquifer/node/store"
)

func openInMemory(t *testing.T) *List {
	table, _ := fleetstate.Open(t.Context(), fleetstate.Config{}) // only a store can fail them
	l, _ := Open(t.Context(), table)
	return l
}

func TestOwnTokenVetoesAMembersRevocation(t *testing.T) {
	l, now := openInMemory(t), time.Now()
	l.SetUsers(map[string]bool{"ada": true}, now)
	theirs := record{UserToken: true, RevokedAt: now.UnixMilli()}
	l.table.Merge(records{"ada": theirs, "bob": theirs}.revocations()...)
	if l.EndsCall("ada", 1) || !l.EndsCall("bob", 1) {
		t.Errorf("got %+v", l.snapshot())
	}
}

func TestOnlyAKnownUsersEarlierWorkIsRevoked(t *testing.T) {
	l, start := openInMemory(t), time.Now().UnixMilli()
	l.SetUsers(map[string]bool{"ada": true, "bob": true, "back": true, "app": false}, time.UnixMilli(start+10))
	l.SetUsers(map[string]bool{"ada": true}, time.UnixMilli(start+20))
	l.SetUsers(map[string]bool{"ada": true, "back": true}, time.UnixMilli(start+30))
	for _, tt := range []struct {
		user        string
		createdAt   int64
		call, batch bool
	}{
		{"ada", 15, false, false}, {"bob", 15, true, true}, {"bob", 25, false, false},
		{"back", 15, false, false}, {"unknown", 15, false, false}, {"app", 15, false, true},
	} {
		if call, batch := l.EndsCall(tt.user, start+tt.createdAt), l.EndsBatch(tt.user, start+tt.createdAt); call != tt.call || batch != tt.batch {
			t.Errorf("%+v: got %t and %t", tt, call, batch)
		}
	}
}

type disk struct {
	full  atomic.Bool
	pairs map[string][]byte
}

func (d *disk) WritePairs(_ context.Context, pairs []store.Pair) error {
	if d.full.Load() {
		return errors.New("the disk is full")
	}
	for _, p := range pairs {
		d.pairs[string(p.Key)] = p.Value
	}
	return nil
}

func (d *disk) ReadPairs(_ context.Context, from, to []byte, _ int) (pairs []store.Pair, _ error) {
	for _, key := range slices.Sorted(maps.Keys(d.pairs)) {
		if string(from) <= key && key < string(to) {
			pairs = append(pairs, store.Pair{Key: []byte(key), Value: d.pairs[key]})
		}
	}
	return pairs, nil
}

func TestUsersOutlastAFullDiskAndARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := disk{pairs: make(map[string][]byte)}
		var cancelled []string
		d.full.Store(true)
		time.AfterFunc(time.Second, func() { d.full.Store(false) })
		for _, users := range []map[string]bool{{"ada": true, "bob": true}, {"ada": true}} {
			ctx, stop := context.WithTimeout(t.Context(), time.Minute)
			table, _ := fleetstate.Open(ctx, fleetstate.Config{Store: &d})
			l, _ := Open(ctx, table)
			go table.Run(ctx)
			l.SetUsers(users, time.Now())
			l.Run(ctx, func(_ context.Context, user string) error {
				cancelled = append(cancelled, user)
				return nil
			})
			stop()
			synctest.Wait()
		}
		if !slices.Equal(cancelled, []string{"bob"}) {
			t.Errorf("cancelled the calls of %v, want those of bob once", cancelled)
		}
	})
}
