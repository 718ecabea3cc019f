package transcript_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

const (
	day      = 24 * time.Hour
	overhead = 10
)

// chat is a transcript whose entries have one size.
type chat struct {
	user    string
	size    int64
	ages    []time.Duration // of its entries, the oldest first
	unread  bool
	broken  bool
	dropped int
	idle    time.Duration // since its last entry, if it has none
}

// entries returns the ages of n entries, a second apart.
func entries(n int, newest time.Duration) (ages []time.Duration) {
	for i := range n {
		ages = append(ages, newest+time.Duration(n-1-i)*time.Second)
	}
	return ages
}

func (c *chat) usage(name string) transcript.Usage {
	u := transcript.Usage{
		Key: transcript.KeyOf(name), Tenant: transcript.TenantOf("", c.user), Bytes: c.size * int64(len(c.ages)),
		Overhead: overhead, Updated: time.Now().Add(-c.idle).UnixMilli(),
	}
	if len(c.ages) > 0 {
		at := time.Now().Add(-c.ages[0]).UnixMilli()
		u.Oldest = transcript.EntryUsage{Seq: uint64(c.dropped + 1), Bytes: c.size, RecordedAt: at, Unread: c.unread}
	}
	return u
}

type chats map[string]*chat

// makeRoom returns the number of entries that are left in each chat that is left.
func (all chats) makeRoom(t *testing.T, room transcript.Room) (left map[string]int, _ error) {
	var mu sync.Mutex // guards all
	var usages []transcript.Usage
	names := make(map[transcript.Key]string)
	for name, c := range all {
		usages, names[transcript.KeyOf(name)] = append(usages, c.usage(name)), name
	}
	_, err := transcript.MakeRoom(t.Context(), usages, room, day, func(_ context.Context, cut transcript.Cut) (transcript.Usage, error) {
		mu.Lock()
		defer mu.Unlock()
		name := names[cut.Key]
		c := all[name]
		switch {
		case c.broken:
			return transcript.Usage{}, errors.New("broken")
		case cut.Whole:
			delete(all, name)
			return transcript.Usage{}, nil
		}
		for range 7 { // a store does a bounded part
			if u := c.usage(name); cut.Drops(u.Oldest, u.Bytes) {
				c.idle, c.ages, c.dropped = c.ages[0], c.ages[1:], c.dropped+1
			}
		}
		return c.usage(name), nil
	})
	left = make(map[string]int)
	for name, c := range all {
		left[name] = len(c.ages)
	}
	return left, err
}

func TestOrderInWhichEntriesMakeRoom(t *testing.T) {
	// With these, no tenant has a quarter of the room.
	crowd := func(all chats) chats {
		for i := range 10 {
			all[fmt.Sprint("crowd", i)] = &chat{size: 1000, ages: entries(50, 0)[:49], unread: true}
		}
		return all
	}
	kinds := func() chats {
		return crowd(chats{
			"old":        {size: 1000, ages: entries(20, 2*day)},
			"old unread": {size: 1000, ages: entries(20, 4*day), unread: true},
			"new":        {size: 1000, ages: entries(20, time.Hour)},
			"new unread": {size: 1000, ages: entries(20, 2*day), unread: true},
			"tiny":       {size: 10, ages: entries(3, 20*day)},
		})
	}
	for name, tt := range map[string]struct {
		all     chats
		lacking int64
		minimum bool // the entries within their minimum have room
		want    map[string]int
	}{
		"nothing while there is room": {all: kinds(), want: map[string]int{"old": 20}},
		"first those beyond their minimum": {
			all: kinds(), lacking: 5000, want: map[string]int{"old": 15, "old unread": 20, "new": 20, "tiny": 3},
		},
		"then the unread results among them": {
			all: kinds(), lacking: 25_000, want: map[string]int{"old": 2, "old unread": 13, "new": 20, "tiny": 3},
		},
		"then those within their minimum": {
			all: kinds(), lacking: 40_000, want: map[string]int{"old unread": 2, "new": 16, "new unread": 20, "crowd0": 49, "tiny": 3},
		},
		"unless the minimum has room": {
			all: kinds(), lacking: 40_000, minimum: true, want: map[string]int{"old unread": 2, "new": 20},
		},
		"the largest tenant first, and its oldest entries": {
			all: crowd(chats{
				"a's inbox": {user: "a", size: 1000, ages: slices.Concat(entries(5, 20*day), entries(15, 2*day))},
				"a's chat":  {user: "a", size: 1000, ages: entries(20, 10*day)},
				"b's chat":  {user: "b", size: 1000, ages: entries(25, 25*day)},
			}),
			lacking: 10_000, want: map[string]int{"a's inbox": 15, "a's chat": 15, "b's chat": 25},
		},
		"a flood costs others nothing": {
			all: chats{
				"flood 1": {user: "eve", size: 1000, ages: entries(100, 2*time.Hour), unread: true},
				"flood 2": {user: "eve", size: 1000, ages: entries(100, time.Hour), unread: true},
				"ada's":   {user: "ada", size: 1000, ages: entries(20, 20*day)},
			},
			lacking: 120_000, want: map[string]int{"flood 1": 0, "flood 2": 80, "ada's": 20},
		},
		"never those of the last second": {
			all: chats{"s": {size: 1000, ages: entries(3, 0)}}, lacking: 3000, want: map[string]int{"s": 2},
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				room := transcript.Room{Bytes: tt.all.bytes() - tt.lacking}
				if tt.minimum {
					room.ForMinimum = tt.all.bytes()
				}
				left, err := tt.all.makeRoom(t, room)
				maps.DeleteFunc(left, func(name string, _ int) bool { _, checked := tt.want[name]; return !checked })
				if err != nil || !maps.Equal(left, tt.want) {
					t.Errorf("got %v and %v, want %v", left, err, tt.want)
				}
			})
		})
	}
}

func (all chats) bytes() (total int64) {
	for _, c := range all {
		total += c.size*int64(len(c.ages)) + overhead
	}
	return total
}

func TestEmptyTranscriptsKeepAQuarterOfTheRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := chats{"in use": {size: 100, ages: entries(3, 2*day)}}
		for i := range 100 {
			all[fmt.Sprint(i)] = &chat{idle: time.Duration(i) * time.Hour}
		}
		left, err := all.makeRoom(t, transcript.Room{Bytes: 800})
		if _, newest := left["0"]; err != nil || len(left) != 50 || left["in use"] != 3 || !newest {
			t.Errorf("got %v and %v", left, err)
		}
	})
}

func TestBrokenTranscriptDoesNotKeepOthersFromMakingRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := chats{"broken": {size: 100, ages: entries(9, day), broken: true}, "other": {size: 100, ages: entries(8, day)}}
		if left, err := all.makeRoom(t, transcript.Room{Bytes: 1220}); err == nil || left["other"] != 3 {
			t.Errorf("got %v and %v", left, err)
		}
	})
}

func TestGeneratedStoresFitAndLoseAtMostOneEntryTooMany(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for range 30 {
			seed := rand.Uint64()
			random, all := rand.New(rand.NewPCG(seed, 0)), make(chats)
			const largest = 1 << 16
			for i := range 20 + random.IntN(200) {
				all[fmt.Sprint(i)] = &chat{
					user: fmt.Sprint(random.IntN(40)), size: largest >> random.IntN(12), unread: random.IntN(4) == 0,
					ages: entries(1<<random.IntN(7), time.Minute<<random.IntN(16)),
				}
			}
			room := all.bytes() / 100 * (20 + random.Int64N(80))
			_, err := all.makeRoom(t, transcript.Room{Bytes: room})
			if got := all.bytes(); err != nil || got > room || got < room-largest-overhead {
				t.Errorf("seed %d: %d bytes are left in a room of %d, and the error is %v", seed, got, room, err)
			}
		}
	})
}
