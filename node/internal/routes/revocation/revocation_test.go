package revocation

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/node/store"
)

func TestOnlyAKnownUsersEarlierWorkIsRevoked(t *testing.T) {
	l, _ := Open(t.Context(), nil)
	l.SetUsers(map[string]bool{"ada": true, "bob": true, "back": true, "app": false}, time.UnixMilli(10))
	l.SetUsers(map[string]bool{"ada": true}, time.UnixMilli(20))
	l.SetUsers(map[string]bool{"ada": true, "back": true}, time.UnixMilli(30))
	for _, tt := range []struct {
		user        string
		createdAt   int64
		call, batch bool
	}{
		{"ada", 15, false, false}, {"bob", 15, true, true}, {"bob", 25, false, false},
		{"back", 15, false, false}, {"unknown", 15, false, false}, {"app", 15, false, true},
	} {
		if call, batch := l.EndsCall(tt.user, tt.createdAt), l.EndsBatch(tt.user, tt.createdAt); call != tt.call || batch != tt.batch {
			t.Errorf("%+v: got %t and %t", tt, call, batch)
		}
	}
}

type disk struct {
	full  atomic.Bool
	pairs []store.Pair
}

func (d *disk) WritePairs(_ context.Context, pairs []store.Pair) error {
	if d.full.Load() {
		return errors.New("the disk is full")
	}
	d.pairs = pairs
	return nil
}

func (d *disk) ReadPairs(context.Context, []byte, []byte, int) ([]store.Pair, error) {
	return d.pairs, nil
}

func TestUsersOutlastAFullDiskAndARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var d disk
		var cancelled []string
		d.full.Store(true)
		time.AfterFunc(time.Second, func() { d.full.Store(false) })
		for _, users := range []map[string]bool{{"ada": true, "bob": true}, {"ada": true}} {
			ctx, stop := context.WithTimeout(t.Context(), time.Minute)
			l, _ := Open(ctx, &d)
			l.SetUsers(users, time.Now())
			l.Run(ctx, nil, func(_ context.Context, user string) error {
				cancelled = append(cancelled, user)
				return nil
			})
			stop()
		}
		if !slices.Equal(cancelled, []string{"bob"}) {
			t.Errorf("cancelled the calls of %v, want those of bob once", cancelled)
		}
	})
}
