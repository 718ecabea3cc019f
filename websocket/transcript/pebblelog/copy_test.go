package pebblelog

import (
	"context"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

// copied is a store with a follower, whose updates the test delivers or drops.
type copied struct {
	t            *testing.T
	own, copies  *Store
	updates      chan transcriptmove.Update
	lacking      map[transcript.Key]bool
	count        int
	lastAccepted transcriptmove.Stamp
}

func (*copied) Following() bool                  { return true }
func (c *copied) Follow(u transcriptmove.Update) { c.updates <- u }
func (*copied) Await(context.Context)            {}

func newCopied(t *testing.T, r transcript.Retention) *copied {
	c := &copied{t: t, updates: make(chan transcriptmove.Update, 1000), lacking: make(map[transcript.Key]bool)}
	c.own, _ = start(t, Config{FS: vfs.NewMem(), Retention: r, Follower: c})
	c.copies, _ = start(t, Config{FS: vfs.NewMem(), Retention: r})
	return c
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func (c *copied) drop() {
	for len(c.updates) > 0 {
		<-c.updates
	}
}

func (c *copied) deliver() {
	c.t.Helper()
	for len(c.updates) > 0 {
		u := <-c.updates
		lacking, added, err := c.copies.Target().Apply(c.t.Context(), []transcriptmove.Update{u}, true)
		if err != nil {
			c.t.Fatal(err)
		}
		for _, key := range lacking {
			c.lacking[key] = true
		}
		c.count, c.lastAccepted = c.count+added, u.Stamp
	}
}

// repair audits all copies and resends those that are lacking. It calls between after each part.
func (c *copied) repair(between func()) {
	for from := new(transcript.Key); from != nil; {
		from = must(c.own.Source().Audit(c.t.Context(), *from))
	}
	c.deliver()
	var list []transcriptmove.Position
	for key := range c.lacking {
		list = append(list, transcriptmove.Position{Key: key})
	}
	clear(c.lacking)
	for len(list) > 0 {
		list = must(c.own.Source().Resend(c.t.Context(), list))
		between()
		c.deliver()
	}
}

// contents returns the headers and entries of all transcripts.
func contents(t *testing.T, s *Store) map[string][]any {
	all := make(map[string][]any)
	for _, c := range must(s.Mover().List(t.Context())) {
		header := must(s.Header(t.Context(), c.Key))
		all[c.Session] = []any{header}
		for at := header.At(0); at.Seq < header.Newest; {
			page := must(s.ReadKey(t.Context(), c.Key, at, 1000))
			all[c.Session] = append(all[c.Session], page.Entries)
			at = page.Entries[len(page.Entries)-1].Cursor
		}
	}
	return all
}

func (c *copied) wantEqual() {
	c.t.Helper()
	own, copies := contents(c.t, c.own), contents(c.t, c.copies)
	if !reflect.DeepEqual(own, copies) || len(c.lacking) > 0 {
		c.t.Fatalf("%d transcripts have %d other copies, and %d are lacking", len(own), len(copies), len(c.lacking))
	}
}

func TestCopiesEqualTheirOriginalsAlsoAfterMissedUpdates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, random := newCopied(t, transcript.Retention{MaxEntries: 8, TTL: time.Minute}), rand.New(rand.NewPCG(1, 2))
		change := func() {
			session, id := strconv.Itoa(random.IntN(6)), strconv.Itoa(random.IntN(40))
			e := transcript.Entry{Direction: transcript.FromClient, Type: protocol.TypeCommand, MessageID: id}
			switch n := random.IntN(40); {
			case n == 0:
				_ = c.own.Delete(t.Context(), transcript.KeyOf(session))
			case n == 1:
				time.Sleep(40 * time.Second)
			case n == 2:
				_ = c.own.Renew(t.Context(), session)
			case n < 20:
				e.Direction, e.Type, e.CausedBy = transcript.FromBackend, protocol.TypeEvent, id
				fallthrough
			default:
				b := transcript.Batch{Entries: []transcript.Entry{e}, Claim: n%2 == 0, Unique: true}
				must(c.own.Append(t.Context(), session, b))
			}
			synctest.Wait()
		}
		for range 15 {
			for range 30 {
				change()
				c.deliver()
			}
			c.wantEqual()
			for range 20 {
				if change(); random.IntN(3) == 0 {
					c.drop()
				}
				c.deliver()
			}
			c.repair(change)
			c.wantEqual()
		}
	})
}

func TestAuditSpansPagesAndDeletesSurplusCopies(t *testing.T) {
	c := newCopied(t, lasting)
	for i := range listPage + 20 {
		mustAdd(t, c.own, fmt.Sprint("s", i), "1")
	}
	c.deliver()
	for i := range 10 {
		_ = c.own.Discard(t.Context(), transcript.KeyOf(fmt.Sprint("s", i)))
	}
	c.drop()
	c.repair(func() { t.Error("an unchanged transcript was resent") })
	if c.wantEqual(); c.count != listPage+10 {
		t.Errorf("Apply has counted %d copies", c.count)
	}
}

func TestLargeTranscriptIsUnusableUntilItIsResentWhole(t *testing.T) {
	c := newCopied(t, lasting)
	for range 3 {
		mustAdd(t, c.own, "s", strings.Repeat("1", offerBytes))
	}
	c.drop()
	parts := 0
	c.repair(func() {
		if parts++; len(contents(t, c.copies)) > 0 {
			t.Errorf("the copy is usable before part %d", parts)
		}
		mustAdd(t, c.own, "s", "2")
	})
	if c.wantEqual(); parts < 3 {
		t.Errorf("it took %d parts", parts)
	}
}

func TestBackupLacksTheCommitsThatFollowIt(t *testing.T) {
	c := newCopied(t, lasting)
	mustAdd(t, c.own, "s", "1")
	c.deliver()
	early := c.lastAccepted
	if err := c.own.Checkpoint(t.Context(), "backup"); err != nil {
		t.Fatal(err)
	}
	mustAdd(t, c.own, "s", "2")
	c.deliver()
	backup, _ := start(t, Config{FS: c.own.cfg.FS, Dir: "backup", Retention: lasting})
	empty, _ := start(t, Config{FS: vfs.NewMem(), Retention: lasting})
	includes := func(s *Store, stamp transcriptmove.Stamp) bool { return must(s.Source().Includes(t.Context(), stamp)) }
	last := c.lastAccepted
	got := []bool{includes(c.own, last), includes(backup, early), includes(backup, last), includes(empty, early)}
	if want := []bool{true, true, false, false}; !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestNoMoveReplacesAnotherBranch(t *testing.T) {
	c, key := newCopied(t, lasting), transcript.KeyOf("s")
	mustAdd(t, c.own, "s", "1")
	c.deliver()
	mustAdd(t, c.own, "s", "only here")
	parts, _, err := c.copies.Target().Export(t.Context(), "b", []transcriptmove.Position{{Key: key}})
	if err != nil {
		t.Fatal(err)
	}
	taker, _ := start(t, Config{FS: vfs.NewMem(), Retention: lasting})
	wantStored(t, taker, parts[0], true, true)
	higher, lower := mustAdd(t, taker, "s", "only there"), must(c.own.Stat(t.Context(), key))
	if fork := transcriptmove.Fork(lower.Bounds, higher.Bounds); fork != 1 || higher.Epoch != lower.Epoch {
		t.Errorf("%+v and %+v fork after %d", lower.Bounds, higher.Bounds, fork)
	}
	wantStored(t, c.own, parts[0], true, false)
	wantStored(t, taker, offerAll(t, c.own, "b")[0], true, false)
	retires := func(seq uint64) bool { return must(c.own.Mover().Retire(t.Context(), key, 0, lower.At(seq))) }
	if retires(1) || !retires(2) {
		t.Error("Retire must wait for the last entry, and no longer")
	}
	wantStored(t, c.own, parts[0], true, true)
}
