package session

import (
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/sitesession"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

const (
	// openingTime is how long other handshakes wait for one that dials the backend.
	openingTime = 5 * time.Second
	// maxCheckFailures in a row end a connection. Some sites respond to an expired login with 500, which must not lock out its user.
	maxCheckFailures = 3
)

// ErrUnconfirmed is a temporary error of Join.
var ErrUnconfirmed = errors.New("could not confirm the login of the session's backend connection")

var loginEnded = ending{cause: "login_ended", code: protocol.CloseRefusedBase + http.StatusUnauthorized, reason: "login_ended", flush: true}

// joins is the part of connections that only a site with login_path uses. The holder alone has the headers that opened its connection,
// so a handshake on any node asks it to check them.
type joins struct {
	// Requested counts the checks that handshakes have asked for, and Checked those that the holder has made.
	Requested int `json:"requested,omitempty"`
	Checked   int `json:"checked,omitempty"`
	// Failures counts the last checks that had no result.
	Failures int `json:"failures,omitempty"`
	// OpeningAt is the Unix millisecond at which a handshake began to dial.
	OpeningAt int64 `json:"opening_at,omitempty"`
}

// Join precedes Start. It reports whether the session has a backend connection whose login is still valid. If not, the caller
// must dial, and other handshakes wait for that connection. A socket that resumes asks only for a sign of life: the
// opener's cookie may have expired and been renewed, which would not end a plain socket either.
func (s *Session) Join(ctx context.Context, resumes bool) (connected bool, _ error) {
	changed := make(chan struct{}, 1)
	defer s.Store.Watch(s.id, rand.Text(), func() { chans.Notify(changed) })()
	var term, request, asked int // of this handshake's check
	for deadline := time.Now().Add(sitesession.LoginTimeout + heartbeat); time.Now().Before(deadline); {
		var opens, asks bool
		c, err := s.updateConnections(ctx, func(c *connections) {
			opens = s.holderGone(*c) && time.Since(time.UnixMilli(c.Joins.OpeningAt)) >= openingTime
			asks = !s.holderGone(*c) && c.Term != term
			if opens {
				c.Joins.OpeningAt = time.Now().UnixMilli()
			} else if asks {
				c.ask(s.writer) // the heartbeat exposes a dead holder
			}
			if asks && !resumes {
				c.Joins.Requested++
			}
		})
		switch {
		case err != nil:
			return false, err
		case opens:
			s.openingAt = c.Joins.OpeningAt
			return false, nil
		case asks:
			term, request, asked = c.Term, c.Joins.Requested, c.Asked
		case s.holderGone(c): // another handshake dials
		case resumes:
			if c.Answered >= asked && c.Generation != 0 {
				return true, nil
			}
		case c.Joins.Requested < request: // the store has lost the request, as in a failover
			return false, nil
		case c.Joins.Checked >= request && c.Joins.Failures > 0:
			return false, ErrUnconfirmed
		case c.Joins.Checked >= request && c.Generation != 0:
			return true, nil
		}
		select {
		case <-changed:
		case <-time.After(time.Second):
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
	return false, ErrUnconfirmed
}

// cancelOpening lets the next handshake dial at once, if this session has ended without becoming the holder.
func (s *Session) cancelOpening() {
	left := openingTime - time.Since(time.UnixMilli(s.openingAt))
	if left <= 0 {
		return
	}
	ctx, cancel := context.WithTimeout(s.life.Storing, left)
	defer cancel()
	_, _ = s.updateConnections(ctx, func(c *connections) { // after an error, the others wait for openingTime
		if c.Joins.OpeningAt == s.openingAt {
			c.Joins.OpeningAt = 0
		}
	})
}

// updateConnections is tracker.Commit for a session that is not running. It returns the new state.
func (s *Session) updateConnections(ctx context.Context, change func(*connections)) (c connections, _ error) {
	err := s.Live.For(s.id).Do(ctx, func(ctx context.Context) error {
		for {
			page, err := s.Store.Read(ctx, s.id, protocol.Cursor{}, 1)
			c = decodeConnections(page.Connections)
			before := c
			if change(&c); err != nil || c.Joins == before.Joins && c.Asked == before.Asked && c.Owner == before.Owner {
				return err
			}
			swap := &transcript.Swap{Old: page.Connections, New: c.encode()}
			batch := transcript.Batch{Writer: rand.Text(), Seen: page.At(page.Newest), Swap: swap, Claim: c.dropsQueued}
			receipt, err := s.Store.Append(ctx, s.id, batch)
			if err != nil || !receipt.Conflict {
				return err
			}
		}
	})
	return c, err
}

// checkLogin makes the check that handshakes have requested, and ends the session if its login has ended. It blocks, and reports
// whether there may be another request.
func (h *holder) checkLogin() bool {
	j := h.tracker.Current().Joins
	if j.Checked >= j.Requested || !h.active || h.life.Ending() {
		return false
	}
	var ended bool
	var err error
	h.mon.Unlocked(func() { ended, err = h.site.LoginEnded(h.life.Connecting) })
	failures := 0
	if err != nil {
		failures = j.Failures + 1
	}
	if ended || failures >= maxCheckFailures {
		h.life.End(loginEnded)
	}
	h.tracker.Commit(func(c *connections) {
		if c.Holder == h.writer && !h.life.Ending() {
			c.Joins.Checked, c.Joins.Failures = min(j.Requested, c.Joins.Requested), failures
		}
	})
	return true
}
