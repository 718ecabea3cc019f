package lending

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
)

// Path is the route at which a node grants leases to its peers.
const Path = "/internal/cluster/leases"

const (
	// maxClaims is the number of limits in one request. A node sends a peer as many requests as it needs.
	maxClaims = 256
	// maxRequestBytes fits maxClaims claims with the longest host names.
	maxRequestBytes = 256 << 10
)

// request asks one peer for leases.
type request struct {
	From     string  `json:"from"`
	Sequence int64   `json:"sequence"` // increases with each request of the sender
	Claims   []claim `json:"claims"`
	// Region is that of a borrower in another region, and To the lender. Both are empty within a cluster.
	Region string `json:"region,omitempty"`
	To     string `json:"to,omitempty"`

	lender string // as nodeID returns it
	sent   time.Time
}

// claim requests, renews or returns the lease on one limit.
type claim struct {
	Key   Key   `json:"key"`
	Terms Terms `json:"terms"`
	// Holding is the most that the borrower uses of the lender's share unless the response grants more.
	Holding Amount `json:"holding,omitzero"`
	Want    bool   `json:"want,omitempty"`
	// WantLastSlot reports that the borrower's own concurrency slots are all in use, or that it owns a route to the host.
	WantLastSlot bool `json:"want_last_slot,omitempty"`
	// Owner reports that the borrower owns a route to the host, and Standby that it asks only for that reason.
	Owner   bool `json:"owner,omitempty"`
	Standby bool `json:"standby,omitempty"`
	// WantTurn reports that the borrower has work, and no slot but the one that this lender may have granted.
	WantTurn bool `json:"want_turn,omitempty"`
	// Orphans counts the borrower's requests in flight whose slots have gone to a node that has not lent them.
	Orphans int `json:"orphans,omitempty"`
	// Prompt asks the receiver to send its own claim on the limit at once.
	Prompt bool `json:"prompt,omitempty"`
}

// response has one grant for each claim, in order. A grant replaces the previous grant.
type response struct {
	Grants []Amount `json:"grants"`
	Owned  []int    `json:"owned"` // for each claim, the lender's share of the slots
}

// invalid reports whether the amount cannot be a part of one node's share. That of a foreign lender may be
// as large as many shares of the borrower.
func (a Amount) invalid(foreign bool) bool {
	return a.Shares < 0 || a.Shares > 1 && !foreign || a.Slots < 0 || a.Slots > 1<<30
}

func (r *request) check() error {
	if r.From == "" {
		return errors.New("from must not be empty")
	}
	if len(r.Claims) > maxClaims {
		return fmt.Errorf("claims must have at most %d entries, got %d", maxClaims, len(r.Claims))
	}
	for _, c := range r.Claims {
		if c.Holding.invalid(r.Region != "") {
			return fmt.Errorf("holding must be a part of one share, got %+v", c.Holding)
		}
		if c.Orphans < 0 {
			return fmt.Errorf("orphans must not be negative, got %d", c.Orphans)
		}
	}
	return nil
}

// ServeHTTP responds to a peer's request for leases.
func (l *Leases) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var req request
	err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxRequestBytes)).Decode(&req)
	if err == nil {
		err = req.check()
	}
	if err != nil {
		httpjson.Error(w, http.StatusBadRequest, "invalid lease request: "+err.Error())
		return
	}
	if req.To != "" && req.To != l.cfg.SelfID {
		httpjson.Write(w, http.StatusOK, l.relay(r.Context(), &req))
		return
	}
	httpjson.Write(w, http.StatusOK, l.respond(&req)) // if the response is lost, the borrower's next request returns the grants
}

func (l *Leases) respond(req *request) response {
	l.mu.Lock()
	defer l.mu.Unlock()
	resp, now := response{Grants: make([]Amount, len(req.Claims)), Owned: make([]int, len(req.Claims))}, time.Now()
	for i, c := range req.Claims {
		if req.Region != "" {
			resp.Grants[i] = l.lendAbroad(req, c, now)
		} else {
			resp.Grants[i] = l.lend(req, c, now)
		}
		if terms := l.accounts[c.Key].terms; req.divides(terms) {
			resp.Owned[i] = terms.Slots()
		}
		if c.Prompt {
			l.hurry(nodeID(req.Region, req.From), c.Key)
		}
	}
	return resp
}
