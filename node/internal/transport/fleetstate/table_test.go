package fleetstate

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
)

func TestRecordTravelsAsFarAsItsScope(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, nil, "a1", "a2", "b1", "b2", "b3")
		for _, scope := range []fanout.Scope{fanout.Node, fanout.Region, fanout.Fleet} {
			f.at("a1").Put(Record{Kind: "test", Key: string(scope), Scope: scope, Value: []byte(scope[:1])})
		}
		f.cut("b3", true)
		if missing := f.confirm("a1"); !slices.Equal(missing, []string{"b3"}) {
			t.Errorf("missing: %v", missing)
		}
		for name, want := range map[string]string{"a1": "nrf", "a2": "rf", "b1": "f", "b2": "f", "b3": ""} {
			if got := f.value(name, "node") + f.value(name, "region") + f.value(name, "fleet"); got != want {
				t.Errorf("%s has %q, want %q", name, got, want)
			}
		}
	})
}

func TestReturningNodeHasAllRecordsWhenItsWaitEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, nil, "a1", "b1")
		f.stop("b1")
		for i := range 20_000 { // several messages
			f.at("a1").Put(fact(fmt.Sprint(i), "x"))
		}
		returned := f.start("b1")
		if returned.Wait() != ForFirstExchange {
			t.Error("the node does not wait")
		}
		returned.Await(t.Context())
		if n := returned.Len("test"); n != 20_000 || returned.Wait() != NoWait || returned.MayLack() {
			t.Errorf("%d records, wait %d", n, returned.Wait())
		}
	})
}

func TestLoneNodeStartsAfterItsWaitAndMayLackRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, nil, "a1", "b1")
		f.stop("b1")
		f.cut("b1", true)
		began, returned := time.Now(), f.start("b1")
		returned.Await(t.Context())
		if waited := time.Since(began); waited < firstWait || waited > 2*firstWait || !returned.MayLack() {
			t.Errorf("waited %v, may lack: %v", waited, returned.MayLack())
		}
		f.cut("b1", false)
		time.Sleep(2 * time.Second)
		if returned.MayLack() {
			t.Error("it may lack records after an exchange")
		}
	})
}

func TestIdleExchangeDoesNotGrowWithTheTable(t *testing.T) {
	idleBytes := func(records int) (n int) {
		synctest.Test(t, func(t *testing.T) {
			f := newFleet(t, nil, "a1", "b1")
			for i := range 100_000 {
				f.at("a1").Put(fact(fmt.Sprint(i%records), "x"))
			}
			time.Sleep(time.Minute)
			f.locked(func() { f.bytes = 0 })
			time.Sleep(time.Hour)
			f.locked(func() { n = f.bytes })
		})
		return n
	}
	if few, many := idleBytes(10), idleBytes(100_000); few == 0 || many > few*102/100 {
		t.Errorf("%d bytes an hour with 10 records, and %d with 100,000", few, many)
	}
}

func TestLaterVersionWinsWhateverTheClocks(t *testing.T) {
	for _, skew := range []time.Duration{5 * time.Minute, -5 * time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			f := newFleet(t, map[string]time.Duration{"a1": skew}, "a1", "a2", "b1", "b2")
			f.cut("a1", true) // neither writer sees the other's version
			f.at("a1").Put(fact("first at a1", "pause"))
			f.at("b2").Put(fact("first at b2", "pause"))
			time.Sleep(time.Second)
			f.at("b2").Put(fact("first at a1", "resume"))
			f.at("a1").Put(fact("first at b2", "resume"))
			time.Sleep(time.Millisecond) // for the store
			f.stop("b2")
			off := f.start("b2").Clocks(time.Now())[NodeName{"a", "a1"}].Sub(time.Now().Add(skew))
			if off.Abs() > 10*time.Millisecond {
				t.Errorf("after a restart, the clock of an absent node is off by %v", off)
			}
			f.cut("a1", false)
			time.Sleep(5 * time.Second)
			for _, name := range f.names {
				if got := f.value(name, "first at a1") + f.value(name, "first at b2"); got != "resumeresume" {
					t.Errorf("with a skew of %v, %s has %q", skew, name, got)
				}
			}
		})
	}
}

func TestExpiredRecordLeavesTheStoreAndDoesNotReturn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, nil, "a1", "a2")
		brief := fact("brief", "x")
		brief.Expires = time.Now().Add(time.Minute).UnixMilli()
		f.at("a1").Put(brief)
		f.confirm("a1")
		f.stop("a2")
		time.Sleep(pruneInterval + time.Minute)
		f.start("a2").Await(t.Context())
		time.Sleep(time.Second)
		for _, name := range f.names {
			stored, _ := f.disks[name].ReadPairs(t.Context(), []byte("state/test"), []byte("state/tesu"), 1)
			if len(stored) > 0 || f.at(name).Len("test") > 0 {
				t.Errorf("%s keeps the record", name)
			}
		}
	})
}

func TestChangeOnAFullDiskAppliesAndIsStoredLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, nil, "a1")
		f.disks["a1"].setFull(true)
		f.at("a1").Put(fact("k", "v"))
		if err := f.at("a1").Save(t.Context()); err == nil || f.value("a1", "k") != "v" {
			t.Fatalf("error %v, value %q", err, f.value("a1", "k"))
		}
		f.disks["a1"].setFull(false)
		time.Sleep(2 * time.Second)
		f.stop("a1")
		f.start("a1")
		if f.value("a1", "k") != "v" {
			t.Error("the restart has lost the record")
		}
	})
}

// Nodes write, crash with unsaved changes, return to old backups and lose their links. Each ends with the same records,
// and has every write that was confirmed everywhere, or a later one.
func TestTablesConvergeThroughFaults(t *testing.T) {
	for seed := range uint64(30) {
		synctest.Test(t, func(t *testing.T) {
			f := newFleet(t, nil, "a1", "a2", "a3", "b1", "b2", "c1")
			confirmed := playFaults(f, rand.New(rand.NewPCG(seed, 0)))
			for _, name := range f.names {
				f.cut(name, false)
				f.disks[name].setFull(false)
			}
			time.Sleep(3 * idleInterval)
			for key, least := range confirmed {
				for _, name := range f.names {
					if got := f.value(name, key); got != f.value("a1", key) || got < least {
						t.Fatalf("seed %d: %s has %s=%s, a1 has %s, and %s was confirmed", seed, name, key, got, f.value("a1", key), least)
					}
				}
			}
		})
	}
}

// playFaults returns the last confirmed value of each key that it has written.
func playFaults(f *fleet, random *rand.Rand) (confirmed map[string]string) {
	confirmed = make(map[string]string)
	backups := make(map[string]map[string][]byte)
	for step := range 300 {
		name := f.names[random.IntN(len(f.names))]
		d := f.disks[name]
		switch random.IntN(12) {
		case 0, 1:
			f.cut(name, random.IntN(4) == 0)
		case 2:
			d.setFull(random.IntN(3) == 0)
		case 3:
			f.stop(name)
			backups[name] = maps.Clone(d.pairs)
			f.start(name)
		case 4:
			f.stop(name)
			if backups[name] != nil {
				d.pairs = maps.Clone(backups[name])
			}
			f.start(name).Await(f.t.Context())
		default:
			key, value := fmt.Sprint(random.IntN(40)), fmt.Sprintf("%03d", step)
			f.at(name).Put(fact(key, value))
			confirmed[key] += ""
			if random.IntN(4) == 0 && f.at(name).Save(f.t.Context()) == nil && len(f.confirm(name)) == 0 {
				confirmed[key] = value
			}
		}
		time.Sleep(time.Duration(1+random.IntN(400)) * time.Millisecond)
	}
	return confirmed
}
