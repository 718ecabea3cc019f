package session

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// holder keeps the connection to a raw backend for the followers, and for a client that may return. It has no goroutine, and one
// timer.
type holder struct {
	*env
	backend  *backend
	recorder *recorder
	tracker  *tracker
	backlog  *backlog

	draining atomic.Bool

	// The monitor guards the fields below.
	active, resigning bool
	checking          bool      // checkLogin runs
	leftAt            time.Time // when the session's own client has left; zero until then
	asked             int       // the number of the followers' last heartbeat
	askedAt           time.Time // the time of that heartbeat
	askedElsewhereAt  time.Time // the time of the last heartbeat from another process
	away              bool      // the session counts as held, because neither its client nor a follower is there
	timer             *time.Timer
}

// Active reports whether this session is the holder.
func (h *holder) Active() bool { return h.active }

// Away reports whether the connection is held for a client that may return.
func (h *holder) Away() bool { return h.away }

// Drain notes that the session is about to leave this process.
func (h *holder) Drain() { h.draining.Store(true) }

// Draining reports whether Drain was called. It does not need the monitor.
func (h *holder) Draining() bool { return h.draining.Load() }

// FollowedElsewhere reports whether another process has a follower.
func (h *holder) FollowedElsewhere() bool { return time.Since(h.askedElsewhereAt) < followerTimeout }

// CanOutliveClient reports whether the session would continue without its client.
func (h *holder) CanOutliveClient() bool {
	return h.active && !h.backend.BackingOff() && !h.life.Ending()
}

// Observe reacts to the followers, and to a takeover.
func (h *holder) Observe(c connections) {
	if c.Holder != h.writer {
		if h.active && !h.resigning {
			h.recorder.Stop(tryAgain(protocol.ReasonOwnerLost))
		}
		h.active = false
		return
	}
	if !h.active {
		h.active = true
		h.asked = c.Asked
		h.holders.Store(h.id, h)
	}
	if c.Asked > h.asked {
		h.asked, h.askedAt = c.Asked, time.Now()
		if !h.isLocal(c.AskedBy) {
			h.askedElsewhereAt = h.askedAt
		}
		h.backlog.Follow(c.Delivered)
		h.Review()
	}
	if c.Asked > c.Answered && h.tracker.Pending() == 0 {
		h.tracker.Edit(func(*connections) {}) // every change by the holder answers the heartbeats
	}
	if c.Joins.Requested > c.Joins.Checked && !h.checking {
		h.mon.StartWorker(&h.checking, h.checkLogin)
	}
	if c.ClientClose.Code != 0 && !h.life.Ending() {
		h.recorder.Sync() // the follower's last commands come first
		closed := websocket.CloseError{Code: websocket.StatusCode(c.ClientClose.Code), Reason: c.ClientClose.Detail}
		h.life.End(ending{cause: string(protocol.ReasonClientClosed), code: closed.Code, reason: closed.Reason, flush: true, clientClose: &closed})
	}
}

// ClientLeft starts the grace period.
func (h *holder) ClientLeft() {
	h.leftAt = time.Now()
	h.Review()
}

// Review ends a session that has had no client and no message for the grace period, or that exceeds the number of held sessions.
func (h *holder) Review() {
	if h.timer != nil {
		h.timer.Stop()
	}
	if h.leftAt.IsZero() || h.life.Ending() {
		h.setAway(false)
		return
	}
	wait := time.Until(h.askedAt.Add(followerTimeout))
	h.setAway(wait <= 0)
	if h.away {
		absence := min(time.Since(h.leftAt), time.Since(h.askedAt.Add(heartbeat)))
		untilSilent := time.Until(h.backend.LastMessage().Add(h.holdGrace()))
		wait = max(h.holdGrace()-absence, min(untilSilent, h.MaxHoldTime-absence))
	}
	switch {
	case wait > 0:
		h.timer = time.AfterFunc(wait, func() {
			h.mon.Lock()
			defer h.mon.Unlock()
			h.Review()
		})
	case h.away:
		h.life.End(ending{cause: string(protocol.ReasonGraceExpired)})
	default:
		h.life.End(ending{cause: string(protocol.ReasonHoldLimit)})
	}
}

// setAway counts the session as held, if the limit allows it, or stops counting it.
func (h *holder) setAway(away bool) {
	if away == h.away {
		return
	}
	if away {
		left := h.MaxHeld - int(h.held.Add(1))
		if h.Draining() { // a drain dismisses all clients at once
			left = math.MaxInt
		}
		away = left >= 0 && h.holdShares.Take(h.site.Visitor, left)
	} else {
		h.holdShares.Release(h.site.Visitor)
	}
	if !away {
		h.held.Add(-1)
	}
	h.away = away
	if !h.life.Ending() { // otherwise the slot is about to be released
		h.backend.ReportHold()
	}
}

// Evict ends a held session, because a client waits for its slot at the backend. The caller must not hold the monitor.
func (h *holder) Evict() {
	h.mon.Lock()
	defer h.mon.Unlock()
	if h.away {
		h.life.End(ending{cause: string(protocol.ReasonHoldLimit)})
	}
}

// Resign is the last change of a raw session. A holder makes way for the next one, and a follower passes on its client's
// close frame. It blocks.
func (h *holder) Resign() {
	closed := h.life.Outcome().clientClose
	if !h.active && closed == nil {
		return
	}
	h.resigning = true
	h.tracker.Commit(func(c *connections) {
		if c.Holder == h.writer {
			c.Holder, c.ClientClose = "", cause{}
		} else if c.Holder != "" && closed != nil {
			c.ClientClose = cause{Code: int(closed.Code), Detail: closed.Reason}
		}
	})
}

// Abandon makes a holder an ordinary session, which ends with its client.
func (h *holder) Abandon() {
	h.active = false
	h.Unregister()
}

// Unregister removes a finished session from the holders of this process. It does not need the monitor.
func (h *holder) Unregister() { h.holders.CompareAndDelete(h.id, h) }
