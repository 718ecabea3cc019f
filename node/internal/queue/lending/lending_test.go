package lending

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/queue"
)

var (
	apiKey     = Key{Host: "api.test"}
	threeNodes = Terms{Nodes: 3, RPS: 30, MaxConcurrent: 9}
)

// fakeNode implements Limits and Peers for one limit and one peer.
type fakeNode struct {
	mu       sync.Mutex
	terms    Terms
	busy     bool
	gained   int
	owned    []Key
	vanished []string
	balance  Balance
	reply    func() (string, error)
}

func (n *fakeNode) Terms(Key) Terms {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.terms
}

func (n *fakeNode) Waiting() []Key {
	if n.busy {
		return []Key{apiKey}
	}
	return nil
}

func (n *fakeNode) SetBalance(_ Key, b Balance) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.balance = b
}

func (n *fakeNode) current() Balance {
	synctest.Wait()
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.balance
}

func (n *fakeNode) Demand(Key) queue.Demand { return queue.Demand{Waiting: n.busy} }
func (n *fakeNode) Gained(Key) int          { return n.gained }
func (n *fakeNode) HoldShared(bool)         {}
func (n *fakeNode) PeerIDs() []string       { return []string{"peer"} }
func (n *fakeNode) Vanished() []string      { return n.vanished }

func (n *fakeNode) Post(context.Context, string, string, []byte) ([]byte, error) {
	body, err := n.reply()
	return []byte(body), err
}

// start runs Leases until the test ends.
func (n *fakeNode) start(t *testing.T) *Leases {
	l := New(Config{SelfID: "self", Limits: n, Peers: n, Owned: func() []Key { return n.owned }, Logger: slog.New(slog.DiscardHandler)})
	go func() { _ = l.Run(t.Context()) }()
	return l
}

func grantOf(l *Leases, sequence int64, c claim) Amount {
	c.Key = apiKey
	return l.respond(&request{From: "peer", Sequence: sequence, Claims: []claim{c}}).Grants[0]
}

func TestLenderKeepsALeaseUntilItIsReturnedOrExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &fakeNode{terms: threeNodes}
		l, want, all := n.start(t), claim{Terms: threeNodes, Want: true}, Amount{Lendable, 2}
		check := func(what string, grant, wantGrant, wantLent Amount) {
			t.Helper()
			if lent := n.current().Lent; grant != wantGrant || lent != wantLent {
				t.Errorf("%s: granted %v and lent %v, want %v and %v", what, grant, lent, wantGrant, wantLent)
			}
		}
		check("just started", grantOf(l, 1, want), Amount{}, Amount{})
		time.Sleep(lenderTerm + tick)
		check("other node count", grantOf(l, 2, claim{Terms: Terms{Nodes: 2, RPS: 30, MaxConcurrent: 9}, Want: true}), Amount{}, Amount{})
		check("idle", grantOf(l, 4, want), all, all)
		check("delayed request", grantOf(l, 3, claim{}), Amount{}, all)
		check("still held", grantOf(l, 5, claim{Holding: all}), Amount{}, all)
		check("one slot in use", grantOf(l, 6, claim{Holding: Amount{Slots: 1}}), Amount{}, Amount{Slots: 1})
		time.Sleep(lenderTerm + tick)
		check("expired", Amount{}, Amount{}, Amount{})
	})
}

func TestOnlyAValidTimelyResponseGrants(t *testing.T) {
	const valid = `{"grants": [{"shares": 0.5, "slots": 1}]}`
	for name, c := range map[string]struct {
		body  string
		err   error
		delay time.Duration
		want  Amount
	}{
		"valid":             {body: valid, want: Amount{0.5, 1}},
		"failed request":    {err: errors.New("status 404")},
		"not JSON":          {body: "<html>"},
		"no grants":         {body: "{}"},
		"more than a share": {body: `{"grants": [{"shares": 2}]}`},
		"late":              {body: valid, delay: borrowerTerm},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := &fakeNode{terms: threeNodes, busy: true, reply: func() (string, error) {
				select {
				case <-time.After(c.delay):
				case <-t.Context().Done():
				}
				return c.body, c.err
			}}
			n.start(t)
			time.Sleep(tick + c.delay)
			if got := n.current().Borrowed; got != c.want {
				t.Errorf("%s: borrowed %v, want %v", name, got, c.want)
			}
		})
	}
}

func TestBorrowedLeaseEnds(t *testing.T) {
	for name, c := range map[string]struct {
		nodes int
		after time.Duration
	}{"before the lender's term": {3, lenderTerm - tick}, "when the node count changes": {2, tick}} {
		synctest.Test(t, func(t *testing.T) {
			silentFrom := time.Now().Add(tick + 1)
			n := &fakeNode{terms: threeNodes, busy: true, reply: func() (string, error) {
				if time.Now().After(silentFrom) {
					return "", errors.New("timeout")
				}
				return `{"grants": [{"shares": 0.5}]}`, nil
			}}
			n.start(t)
			time.Sleep(tick)
			before := n.current().Borrowed
			n.mu.Lock()
			n.terms.Nodes = c.nodes
			n.mu.Unlock()
			time.Sleep(c.after)
			if after := n.current().Borrowed; before.Shares != 0.5 || after != (Amount{}) {
				t.Errorf("%s: borrowed %v, then %v", name, before, after)
			}
		})
	}
}

func TestInvalidRequestIsRejected(t *testing.T) {
	l := New(Config{Limits: &fakeNode{}})
	for _, body := range []string{"", "[]", "{}", `{"from": "a", "claims": [{"holding": {"slots": -1}}]}`} {
		w := httptest.NewRecorder()
		l.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodPost, Path, strings.NewReader(body)))
		if w.Code != http.StatusBadRequest {
			t.Errorf("%q: got %d %s", body, w.Code, w.Body)
		}
	}
}

func TestOnlyARoutesOwnerTakesTheSharesOfStoppedNodes(t *testing.T) {
	owned := []Key{apiKey}
	for name, c := range map[string]struct {
		node *fakeNode
		err  error
		want Amount
	}{
		"owner":                   {&fakeNode{owned: owned}, syscall.ECONNREFUSED, Amount{Lendable, 3}},
		"another busy node":       {&fakeNode{busy: true}, syscall.ECONNREFUSED, Amount{}},
		"the peer may be alive":   {&fakeNode{owned: owned}, context.DeadlineExceeded, Amount{}},
		"one of two still counts": {&fakeNode{owned: owned, vanished: []string{"old", "new"}}, syscall.ECONNREFUSED, Amount{2 * Lendable, 6}},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := c.node
			n.terms, n.reply = threeNodes, func() (string, error) { return "", c.err }
			n.start(t)
			time.Sleep(time.Minute)
			if got := n.current().Borrowed; got != c.want {
				t.Errorf("%s: borrowed %v, want %v", name, got, c.want)
			}
		})
	}
}

func TestOnlyGainedSlotsAreLentToOrphans(t *testing.T) {
	n := &fakeNode{terms: threeNodes}
	l := New(Config{SelfID: "self", Limits: n, Peers: n})
	steps := []struct{ gained, orphans, want int }{{0, 2, 0}, {3, 5, 3}, {0, 5, 3}, {0, 1, 1}, {0, 2, 1}, {0, 0, 0}}
	for i, step := range steps {
		n.gained = step.gained
		grantOf(l, int64(i+1), claim{Terms: threeNodes, Orphans: step.orphans})
		if got := n.balance.Lent.Slots; got != step.want {
			t.Errorf("step %d, %+v: %d slots are lent", i, step, got)
		}
	}
}

func TestAnyNumberOfLimitsIsClaimedInRequestsOfBoundedSize(t *testing.T) {
	owned := make([]Key, 2*maxClaims+1)
	for i := range owned {
		owned[i].Host = fmt.Sprint("api", i, ".test")
	}
	n := &fakeNode{terms: threeNodes}
	l := New(Config{SelfID: "self", Limits: n, Peers: n, Owned: func() []Key { return owned }})
	claimed := 0
	l.advance(time.Now())
	for _, req := range l.dueRequests(time.Now()) {
		if err := req.check(); err != nil {
			t.Error(err)
		}
		claimed += len(req.Claims)
	}
	if claimed != len(owned) {
		t.Errorf("claimed %d of %d limits", claimed, len(owned))
	}
}
