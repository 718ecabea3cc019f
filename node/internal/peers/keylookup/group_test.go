package keylookup

import (
	"context"
	"errors"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// onOneCore makes goroutines wait for each other, as they do on a busy node.
func onOneCore(t *testing.T) {
	t.Helper()
	before := runtime.GOMAXPROCS(1)
	t.Cleanup(func() { runtime.GOMAXPROCS(before) })
}

const burstSize = 50

// submitBurst submits the first jobs of many users at once, among them the key that ada has at another node.
func (n *testNode) submitBurst(prefix string, limit time.Duration) {
	var running sync.WaitGroup
	for i := range burstSize {
		running.Go(func() { n.submit(keyOf(prefix+strconv.Itoa(i), "1"), "accepted", limit) })
		if i == burstSize/2 {
			running.Go(func() { n.submit(keyOf("ada", "1"), "duplicate", limit) })
		}
	}
	running.Wait()
}

func TestConcurrentLookupsShareARequestAndKeepTheirResults(t *testing.T) {
	onOneCore(t)
	group(t, 3, func(t *testing.T, nodes []*testNode) {
		a, b, c := nodes[0], nodes[1], nodes[2]
		b.submit(keyOf("ada", "1"), "accepted", 0)
		lookupsAt(nodes)
		a.submitBurst("user-", 0)
		if got := lookupsAt(nodes); got > burstSize/3 {
			t.Errorf("%d requests for %d new users", got, burstSize)
		}
		for i := range burstSize { // before the next probe, so only the group can have announced them
			c.submit(keyOf("user-"+strconv.Itoa(i), "1"), "duplicate", 0)
		}
	})
}

func TestConcurrentRepeatsOfVeryLongKeysAreFound(t *testing.T) {
	onOneCore(t)
	pair(t, func(_ *testing.T, a, b *testNode) {
		var running sync.WaitGroup
		keys := make([]job.Request, burstSize)
		for i := range keys {
			keys[i] = keyOf("ada", strconv.Itoa(i)+strings.Repeat("k", maxRequestBytes/burstSize))
			b.submit(keys[i], "accepted", 0)
		}
		for _, key := range keys {
			running.Go(func() { a.submit(key, "duplicate", 0) })
		}
		running.Wait()
	})
}

func TestHungWitnessDelaysAGroupNoLongerThanOneLookup(t *testing.T) {
	onOneCore(t)
	group(t, 3, func(_ *testing.T, nodes []*testNode) {
		nodes[1].submit(keyOf("ada", "1"), "accepted", 0)
		nodes[2].hang()
		nodes[0].submitBurst("user-", announceTimeout)
	})
}

func TestLookupThatTimesOutKeepsItsConnectionAndAnnouncesItsTenant(t *testing.T) {
	pair(t, func(t *testing.T, a, b *testNode) {
		b.delay.Store(int64(2 * announceTimeout))
		a.submit(keyOf("ada", "1"), "accepted", announceTimeout)
		time.Sleep(announceTimeout + time.Millisecond)
		if got := b.cancelled.Load(); got != 0 {
			t.Errorf("%d requests were given up", got)
		}
		if !b.service.Load().find(a.id).canHold(tenantOf(new(keyOf("ada", "1")).Key())) {
			t.Error("the slow peer has not learned of the tenant")
		}
	})
}

func TestOverloadedNodeDoesNotBlameItsWitnesses(t *testing.T) {
	group(t, 9, func(t *testing.T, nodes []*testNode) {
		_, others := roles(nodes, keyOf("ada", "1"))
		others[0].service.Load().isOverloaded = func(time.Time) bool { return true }
		for _, n := range nodes {
			n.delay.Store(int64(3 * announceTimeout))
		}
		others[0].submit(keyOf("ada", "1"), "accepted", 3*announceTimeout)
		if time.Sleep(time.Second); lookupsAt(nodes) != witnessCount {
			t.Error("the node has asked more peers than the witnesses")
		}
		witnesses, _ := roles(nodes, keyOf("bob", "1"))
		for _, n := range nodes {
			n.resume()
		}
		for _, n := range witnesses {
			n.hang()
		}
		others[0].submit(keyOf("bob", "1"), "accepted", maxWaits*announceTimeout)
	})
}

func TestResponseMustHaveWhatWasAskedFor(t *testing.T) {
	for name, q := range map[string]request{"a group": {Keys: make([]wireKey, 2)}, "a probe": {Summary: new(cursor)}} {
		s := New(Config{SelfID: "a", Peers: emptyResponder{}})
		if _, o := s.post(t.Context(), newPeer("b"), q, time.Second); !errors.Is(o.err, errIncomplete) {
			t.Errorf("%s: got %+v", name, o)
		}
	}
}

// emptyResponder is a server at a member's address that is no node.
type emptyResponder struct{ Peers }

func (emptyResponder) Post(context.Context, string, string, []byte) ([]byte, error) {
	return []byte("{}"), nil
}
