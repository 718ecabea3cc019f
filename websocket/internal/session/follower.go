package session

import (
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/websocket/internal/scheduler"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// heartbeat is the time between a follower's signs of life, and how long a holder on another node has to answer one.
const heartbeat = 5 * time.Second

// followerTimeout is how long after their last heartbeat the followers count as gone.
const followerTimeout = heartbeat * 3 / 2

// follower uses another socket's connection to a raw backend. It runs in the goroutine that later dials, which owns its state.
type follower struct {
	*env
	client  *client
	tracker *tracker
	holder  *holder
	backlog *backlog

	announced int64 // the generation of the last status connected
	attached  bool  // the client has used a backend connection of this session, through this socket or an earlier one
}

// Follow shares the holder's backend connection until there is no holder. It then makes this session the holder and returns
// a ticket for host, or nil if the session has ended. The given ticket may be nil. The caller must not hold the monitor.
func (f *follower) Follow(ticket *scheduler.Ticket, host string, returning bool) *scheduler.Ticket {
	f.mon.Lock()
	defer f.mon.Unlock()
	f.attached = returning
	for !f.life.Ending() && !f.holder.Active() && !f.bypass.Active() {
		c := f.tracker.Current()
		switch {
		case f.closedForGood(c):
			f.life.End(backendClosed(websocket.StatusCode(c.BackendClose.Code), c.BackendClose.Detail))
		case f.followsOnly && !f.isLocal(c.Holder):
			f.life.End(restarting)
		case f.holderGone(c):
			f.takeOver(c.Term, c.Answered)
		default:
			ticket.Release()
			ticket = nil
			if c.BackendClose.Code == 0 {
				f.dropAdopted()
			}
			answered := f.beat(c.Holder)
			if !answered && !f.life.Ending() && !f.followsOnly && !f.isLocal(c.Holder) {
				f.takeOver(c.Term, f.tracker.Current().Answered)
			}
		}
	}
	if f.site.OneConnection && f.attached && !f.life.Ending() {
		f.life.End(connectionLost)
	}
	if f.life.Ending() {
		ticket.Release()
		return nil
	}
	if ticket == nil {
		return f.join(host)
	}
	return ticket
}

// closedForGood reports whether the backend has ended the session for this client.
func (f *follower) closedForGood(c connections) bool {
	return c.BackendClose.Code != 0 && (!f.site.Named || f.attached)
}

// holderGone reports whether there is no holder, or none that can still be alive.
func (e *env) holderGone(c connections) bool {
	if c.Holder == "" {
		return true
	}
	return !e.isLocal(c.Holder) && (!e.SharedStore || c.overdue())
}

// beat sends one heartbeat and blocks until the next is due. Meanwhile it announces the holder's connections to the client.
// It returns false if the holder has not answered.
func (f *follower) beat(holder string) bool {
	delivered, deliveredBytes := f.backlog.Delivered(), f.backlog.DeliveredBytes()
	var asked int
	f.tracker.Commit(func(c *connections) {
		c.ask(f.writer)
		c.Delivered = delivered
		asked = c.Asked
	})
	early := f.mon.AwaitFor(heartbeat, func() bool {
		c := f.tracker.Current()
		if f.life.Ending() || c.Holder != holder {
			f.announced = 0 // another process may use the same number
			return true
		}
		if c.Answered < asked {
			return false
		}
		if c.Generation != 0 && c.Generation != f.announced {
			f.announced, f.attached = c.Generation, true
			f.client.Notify(connectedStatus(c.Generation, c.Subprotocol))
		}
		return f.deliveredMuch(delivered, deliveredBytes)
	})
	return early || f.awaitLateAnswer(asked)
}

// awaitLateAnswer reports whether the holder has answered a heartbeat after all. It cannot answer while the store is
// away, so it gets more time if the store has only just returned. It blocks.
func (f *follower) awaitLateAnswer(asked int) bool {
	answered := func() bool { return f.tracker.Current().Answered >= asked }
	start := time.Now()
	if !answered() {
		f.tracker.Commit(func(*connections) {})
	}
	if time.Since(start) > storeAwayTime {
		f.mon.AwaitFor(heartbeat, func() bool { return answered() || f.life.Ending() })
	}
	return answered()
}

// deliveredMuch reports whether the client has received so much since a heartbeat that the next is due early. The holder stops
// reading for a follower that seems far behind.
func (f *follower) deliveredMuch(since protocol.Cursor, sinceBytes int64) bool {
	entries := distance(since, f.backlog.Delivered())
	bytes := int(f.backlog.DeliveredBytes() - sinceBytes)
	if 4*entries > f.HoldEntries || 4*bytes > f.HoldBytes {
		return true
	}
	limit := f.backlog.SizeLimit()
	return limit > 0 && 8*bytes > limit
}

// takeOver makes this session the holder, unless another has been faster or the holder has answered after all. The earlier
// connection and its state are gone, so its marker is recorded at once. It blocks.
func (f *follower) takeOver(term, answered int) {
	f.tracker.Commit(func(c *connections) {
		if c.Term != term || c.Answered != answered || f.closedForGood(*c) {
			return
		}
		if c.BackendClose.Code != 0 {
			c.Lost = c.BackendClose
		}
		if len(c.Open) > 0 {
			c.Lost = cause{Reason: protocol.ReasonRecordingInterrupted}
		}
		c.markLost()
		*c = connections{
			Open: map[string]bool{}, Holder: f.writer, Term: term + 1, Asked: c.Asked, Answered: c.Asked, markers: c.markers,
			Span: c.Span, BeforeSpan: c.BeforeSpan, Owner: c.Owner, Host: c.Host,
		}
	})
}
