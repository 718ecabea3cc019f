package events

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Config configures a Hub.
type Config struct {
	// Wait is how long End waits for a confirmation. With a longer wait, fewer results are sent twice, by stream and by webhook.
	// With a shorter wait, the webhook goes out sooner when a stream is dead.
	Wait time.Duration
	// Buffer is how many events a subscriber may fall behind before it loses progress events. 0 means 16.
	Buffer     int
	Registerer prometheus.Registerer // nil: no metrics
}

// Hub passes job events from publishers to subscribers. It is safe for concurrent use.
type Hub struct {
	config  Config
	metrics metrics
	shards  [shards]shard
	closed  chan struct{} // closed by CloseAll
	closing sync.Once
}

const (
	shards        = 64
	defaultBuffer = 16
)

// shard holds the subscribers of a subset of the jobs. Sharding reduces lock contention between publishers.
type shard struct {
	// mu guards topics, each topic and each subscription's buffer. It ensures that all current subscribers get events in the same
	// order and that a job's terminal event is published once.
	mu     sync.Mutex
	topics map[job.ID]*topic
	// topicCount is len(topics). Publishers skip the lock when it is zero. Subscribe increments it before returning, so a
	// subscriber misses no event that is published after that.
	topicCount atomic.Int32
}

// topic holds the subscribers of one job. The mutex of its shard guards it.
type topic struct {
	subscribers []*Subscription
	confirmed   bool
	// extended counts the subscribers that called Subscription.Wait. timedOut is set once Config.Wait has elapsed.
	extended int
	timedOut bool
	// settled is closed when a subscriber confirms or the last one leaves. It is nil unless End is waiting.
	settled chan struct{}
}

// New returns a Hub with no subscribers.
func New(c Config) *Hub {
	if c.Buffer <= 0 {
		c.Buffer = defaultBuffer
	}
	h := &Hub{config: c, metrics: newMetrics(c.Registerer), closed: make(chan struct{})}
	for i := range h.shards {
		h.shards[i].topics = make(map[job.ID]*topic)
	}
	return h
}

// shard returns the shard of a job. It uses the last byte of the ID, which is random.
func (h *Hub) shard(id job.ID) *shard { return &h.shards[id[len(id)-1]%shards] }

// Listening reports whether the job has a subscriber, or a confirmation that End has not yet reported. Otherwise the caller may skip
// publishing, because a later subscriber rebuilds the events from the store.
func (h *Hub) Listening(id job.ID) bool {
	sh := h.shard(id)
	if sh.topicCount.Load() == 0 {
		return false
	}
	sh.mu.Lock()
	defer sh.mu.Unlock()
	return sh.topics[id] != nil
}

// Publish sends an event to the job's subscribers without blocking. The caller must store the state change first, so that later
// subscribers can rebuild the event. Subscribers get nothing after the terminal event.
func (h *Hub) Publish(id job.ID, e Event) {
	sh := h.shard(id)
	if sh.topicCount.Load() == 0 {
		return
	}
	sh.mu.Lock()
	defer sh.mu.Unlock()
	h.broadcast(sh, id, e)
}

// End publishes the job's terminal event and reports whether a subscriber confirmed that its client received it. End waits for the
// confirmation for up to Config.Wait, or longer while a subscriber that called Subscription.Wait remains. It returns early when ctx
// is done or the last subscriber leaves.
func (h *Hub) End(ctx context.Context, id job.ID, e Event) (confirmed bool) {
	sh := h.shard(id)
	if sh.topicCount.Load() == 0 {
		return false
	}
	sh.mu.Lock()
	t := h.broadcast(sh, id, e)
	if t == nil {
		sh.mu.Unlock()
		return false
	}
	settled := make(chan struct{})
	t.settled = settled
	if t.confirmed { // a subscriber already read the outcome from the store
		t.settle()
	}
	sh.mu.Unlock()

	timer := time.NewTimer(h.config.Wait)
	defer timer.Stop()
	select {
	case <-settled:
	case <-ctx.Done():
	case <-timer.C:
		if sh.markTimedOut(t) {
			break
		}
		chans.Await(ctx, settled)
	}
	sh.mu.Lock()
	defer sh.mu.Unlock()
	t.settled = nil
	return t.confirmed
}

// markTimedOut records that Config.Wait has elapsed. It reports whether End should stop waiting.
func (sh *shard) markTimedOut(t *topic) bool {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	t.timedOut = true
	return t.extended == 0
}

// broadcast buffers e for every subscriber of the job and returns the job's topic, or nil if there is none. A terminal event
// removes the topic, and later subscribers read the outcome from the store.
func (h *Hub) broadcast(sh *shard, id job.ID, e Event) *topic {
	t := sh.topics[id]
	if t == nil {
		return nil
	}
	for _, s := range t.subscribers {
		h.metrics.dropped.Add(float64(s.put(e, h.config.Buffer)))
	}
	if e.Terminal() {
		sh.remove(id, t)
	}
	return t
}

// extendWait makes End wait for s until s confirms or closes.
func (h *Hub) extendWait(s *Subscription) {
	sh := h.shard(s.id)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if !s.extended && !s.closed {
		s.extended = true
		s.topic.extended++
	}
}

// Subscribe returns a subscription to the job's future events.
func (h *Hub) Subscribe(id job.ID) *Subscription {
	sh := h.shard(id)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	t := sh.topics[id]
	if t == nil {
		t = &topic{}
		sh.topics[id] = t
		sh.topicCount.Add(1)
	}
	return h.join(id, t)
}

// join adds a subscriber to a topic. The caller holds the shard's mutex.
func (h *Hub) join(id job.ID, t *topic) *Subscription {
	s := &Subscription{hub: h, id: id, topic: t, ready: make(chan struct{}, 1)}
	t.subscribers = append(t.subscribers, s)
	h.metrics.open.Inc()
	return s
}

// unsubscribe removes s from its topic.
func (h *Hub) unsubscribe(s *Subscription) {
	sh := h.shard(s.id)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	at := slices.Index(s.topic.subscribers, s)
	if at < 0 {
		return
	}
	h.metrics.open.Dec()
	s.closed = true
	s.wake()
	s.topic.subscribers = slices.Delete(s.topic.subscribers, at, at+1)
	if s.extended {
		s.topic.extended--
	}
	if s.topic.timedOut && s.topic.extended == 0 {
		s.topic.settle()
	}
	if len(s.topic.subscribers) > 0 {
		return
	}
	s.topic.settle()
	if s.topic.confirmed && sh.topics[s.id] == s.topic {
		// The subscriber read the outcome from the store, and End may not have been called yet.
		time.AfterFunc(h.config.Wait, func() { sh.expire(s.id, s.topic) })
	} else {
		sh.remove(s.id, s.topic)
	}
}

// expire removes a topic that was kept only for its confirmation.
func (sh *shard) expire(id job.ID, t *topic) {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if len(t.subscribers) == 0 {
		sh.remove(id, t)
	}
}

// confirm records that the subscriber's client has received the terminal event.
func (h *Hub) confirm(s *Subscription) {
	sh := h.shard(s.id)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	s.topic.confirmed = true
	s.topic.settle()
}

// CloseAll closes all current and future subscriptions. Each subscriber can still read its buffered events, and publishing remains
// allowed. Further calls do nothing.
func (h *Hub) CloseAll() { h.closing.Do(func() { close(h.closed) }) }

// Closed returns a channel that CloseAll closes.
func (h *Hub) Closed() <-chan struct{} { return h.closed }

// remove deletes t from the shard if it is still the job's topic.
func (sh *shard) remove(id job.ID, t *topic) {
	if sh.topics[id] == t {
		delete(sh.topics, id)
		sh.topicCount.Add(-1)
	}
}

// settle ends the wait for a confirmation.
func (t *topic) settle() {
	if t.settled != nil {
		close(t.settled)
		t.settled = nil
	}
}
