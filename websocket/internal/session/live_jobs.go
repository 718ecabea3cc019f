package session

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

const (
	// lastTextWait is how long a job's final event waits for the next part of the text, whose node may have died.
	lastTextWait = 2 * time.Second
	// cancelTimeout bounds a cancellation, during which the socket's next messages are not read.
	cancelTimeout = 10 * time.Second
)

// Jobs reads and cancels the jobs that are live in sessions. It is safe for concurrent use.
type Jobs interface {
	// Follow passes the updates of a job to send, which blocks while the client is slow. It returns when ctx ends, or
	// when the job is no longer live. ended is closed once the job's final event waits for the rest of the text.
	Follow(ctx context.Context, id string, ended <-chan struct{}, send func(protocol.JobUpdate))
	// Cancel cancels a job and the groups that it waits for. Its error is fit for a client.
	Cancel(ctx context.Context, id string) error
}

// liveJobs passes the updates of a session's live jobs to its client. Each job has a goroutine, which reads on only
// when the delivery worker has taken its last update. So a slow client takes no memory, and delays no other reader.
//
// The methods do nothing for a nil liveJobs.
type liveJobs struct {
	*env
	client  *client
	tracker *tracker

	// The monitor guards the fields below.
	followed map[string]*liveJob
	updates  []*protocol.Envelope
	begun    bool // the client has its replay
	stopped  bool
	tookLast bool // the delivery worker's last message was an update
}

// liveJob is a job that has a goroutine.
type liveJob struct {
	stop  context.CancelFunc
	ended chan struct{} // closed when the job's final event is the client's next message
	// patience runs from then on, and stops the goroutine unless it has another update.
	patience *time.Timer
}

// ShowJobs makes the socket show the session's live jobs. It precedes Start and StartReading.
func (s *Session) ShowJobs() {
	s.mon.Lock()
	defer s.mon.Unlock()
	if s.Jobs != nil {
		s.client.ShowJobs()
	}
}

// ShowJobs precedes Start.
func (c *client) ShowJobs() {
	c.jobs = &liveJobs{env: c.env, client: c, tracker: c.tracker, followed: map[string]*liveJob{}}
}

// Follow takes the live jobs of a page, and starts a goroutine for each new one.
func (l *liveJobs) Follow(listed []string) {
	if l == nil || l.stopped {
		return
	}
	for _, id := range listed {
		if l.followed[id] == nil && len(l.followed) < transcript.MaxLive {
			ctx, stop := context.WithCancel(l.life.Storing)
			j := &liveJob{stop: stop, ended: make(chan struct{})}
			l.followed[id] = j
			l.mon.Spawn(func() { l.follow(ctx, id, j) })
		}
	}
}

// follow is a job's goroutine. The caller must not hold the monitor.
func (l *liveJobs) follow(ctx context.Context, id string, j *liveJob) {
	defer j.stop()
	l.Jobs.Follow(ctx, id, j.ended, func(u protocol.JobUpdate) {
		l.send(ctx, j, &protocol.Envelope{Type: protocol.TypeJob, JobID: id, JobUpdate: &u})
	})
	l.mon.Lock()
	defer l.mon.Unlock()
	if ctx.Err() == nil && !chans.Poll(j.ended) {
		l.unlist(id)
	}
	if j.patience != nil {
		j.patience.Stop()
	}
	delete(l.followed, id)
	if !l.stopped { // the socket may be closing
		l.client.StartDelivery()
	}
}

// unlist removes a job from the transcript's state, because no final event may do so. It blocks.
func (l *liveJobs) unlist(id string) {
	// After an error, the next socket finds that the job has ended.
	_ = l.storeCall(l.Closings, func(ctx context.Context) error {
		page, err := l.Store.Read(ctx, l.id, protocol.Cursor{}, 1)
		if slices.Contains(page.Live, id) { // an append would start a deleted transcript again
			_, err = l.Store.Append(ctx, l.id, transcript.Batch{Ended: id})
		}
		return err
	})
}

// send waits until the delivery worker has taken an update. The caller must not hold the monitor.
func (l *liveJobs) send(ctx context.Context, j *liveJob, update *protocol.Envelope) {
	l.mon.Lock()
	defer l.mon.Unlock()
	if ctx.Err() != nil {
		return
	}
	if j.patience != nil {
		j.patience.Stop() // the wait for the client does not count
	}
	l.updates = append(l.updates, update)
	l.client.StartDelivery()
	l.mon.Await(func() bool { return !slices.Contains(l.updates, update) })
	if j.patience != nil {
		j.patience.Reset(lastTextWait)
	}
}

// Begin lets the updates go to the client.
func (l *liveJobs) Begin() {
	if l != nil {
		l.begun = true
	}
}

// Ready reports whether an update waits for the delivery worker.
func (l *liveJobs) Ready() bool { return l != nil && l.begun && len(l.updates) > 0 }

// Take returns the next update, or nil. It returns nil every other time, so that the transcript's messages get a turn.
func (l *liveJobs) Take() *protocol.Envelope {
	if l == nil {
		return nil
	}
	l.tookLast = l.Ready() && !l.tookLast
	if !l.tookLast {
		return nil
	}
	update := l.updates[0]
	l.updates = slices.Delete(l.updates, 0, 1)
	l.mon.Broadcast()
	return update
}

// Delays reports whether the entry with a message_id must wait, because it is the final event of a job that may have
// more text. The job's goroutine starts the delivery worker when it ends.
func (l *liveJobs) Delays(messageID string) bool {
	id, isResult := strings.CutPrefix(messageID, protocol.PrefixJob)
	if l == nil || !isResult || !l.begun || l.stopped || l.followed[id] == nil {
		return false
	}
	if j := l.followed[id]; j.patience == nil {
		close(j.ended)
		j.patience = time.AfterFunc(lastTextWait, j.stop)
	}
	return true
}

// Stop ends the goroutines. A final event no longer waits, because it has the response too.
func (l *liveJobs) Stop() {
	if l == nil || l.stopped {
		return
	}
	l.stopped = true
	l.updates = nil
	for _, j := range l.followed {
		j.stop()
	}
	l.mon.Broadcast()
	l.client.StartDelivery()
}

// IsLive reports whether the client may cancel a job. It blocks.
func (l *liveJobs) IsLive(id string) (bool, error) {
	switch {
	case l.followed[id] != nil:
		return true, nil
	case l.bypass.Active(): // the client may have no right to the transcript
		return false, nil
	}
	page, err := l.readPage(l.Live, protocol.Cursor{}, 1)
	return err == nil && !l.tracker.EndIfReplaced(page.Connections) && slices.Contains(page.Live, id), err
}

// cancelJob serves a cancel message. The socket's next message waits for it, so that a client's next command finds the
// job cancelled. The caller must not hold the monitor.
func (c *client) cancelJob(id string) {
	c.mon.Lock()
	defer c.mon.Unlock()
	c.mon.Pause(c.conn, c.mustWait)
	c.conn.SetPaused(true)
	defer c.conn.SetPaused(false)
	fail := func(reason protocol.Reason, detail string) {
		e := protocol.Envelope{Type: protocol.TypeError, Reason: reason, Detail: detail}
		if len(id) <= protocol.MaxIDBytes {
			e.JobID = id
		}
		c.Notify(e)
	}
	if c.life.Ending() || c.left { // the client cancels again on its next socket
		return
	}
	if c.jobs == nil {
		fail(protocol.ReasonInvalidMessage, `type "cancel" requires a socket with live=true`)
		return
	}
	live, err := c.jobs.IsLive(id)
	switch {
	case err != nil:
		fail(protocol.ReasonCancelFailed, "the transcript store is unavailable")
		return
	case !live:
		fail(protocol.ReasonNotLive, fmt.Sprintf("job_id must be that of a live job of this session, got %.64q", id))
		return
	}
	ctx, cancel := context.WithTimeout(c.life.Storing, cancelTimeout)
	defer cancel()
	c.mon.Unlocked(func() { err = c.Jobs.Cancel(ctx, id) })
	if err != nil {
		fail(protocol.ReasonCancelFailed, err.Error())
	}
}
