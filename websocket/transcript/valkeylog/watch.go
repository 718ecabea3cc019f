package valkeylog

import (
	"context"
	"hash/fnv"
	"slices"
	"sync"
	"time"

	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

const (
	// subscribeTimeout bounds one SUBSCRIBE or UNSUBSCRIBE.
	subscribeTimeout = 5 * time.Second
	// pingInterval is how often a connection with subscriptions is checked, because it is silent when it breaks.
	pingInterval = time.Second
	// resubscribePause is the time between a lost pub/sub connection and the next attempt.
	resubscribePause = 250 * time.Millisecond
)

// Run keeps the pub/sub connections and the index of users, and trims transcripts when Valkey is short of memory, until ctx ends.
func (s *Store) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	for _, sh := range s.shards {
		wg.Go(func() { sh.run(ctx) })
	}
	wg.Go(func() { s.keepIndex(ctx) })
	s.runReclaim(ctx)
	wg.Wait()
	return nil
}

// Watch implements transcript.Store. Every confirmed subscription wakes the watcher, which covers what was published while
// there was none.
func (s *Store) Watch(session, writer string, wake func()) (stop func()) {
	id := writerID{session, writer}
	state := s.writerOf(id)
	s.writers.Store(id, state)
	sh, channel, w := state.shard, state.channel, &watcher{writer: writer, wake: wake}
	sh.edit(channel, func(list []*watcher) []*watcher { return append(list, w) })
	return func() {
		s.writers.Delete(id)
		sh.edit(channel, func(list []*watcher) []*watcher {
			return slices.DeleteFunc(list, func(other *watcher) bool { return other == w })
		})
	}
}

func (s *Store) shardOf(channel string) *shard {
	h := fnv.New32a()
	_, _ = h.Write([]byte(channel)) // never fails
	return s.shards[h.Sum32()%uint32(len(s.shards))]
}

type watcher struct {
	writer string
	wake   func()
	// echoes counts the notifications that the watcher's own appends will cause. Skipping as many saves a read per append.
	// If another writer's notification is skipped in place of an echo, the echo follows and wakes the watcher.
	echoes int
}

// shard is one pub/sub connection.
type shard struct {
	link    *link.Link
	pending chan struct{} // signals that changed is not empty

	mu       sync.Mutex // guards the maps and the watchers
	watchers map[string][]*watcher
	changed  map[string]struct{} // channels to subscribe to or unsubscribe from
}

func newShard(l *link.Link) *shard {
	return &shard{link: l, pending: make(chan struct{}, 1), watchers: map[string][]*watcher{}, changed: map[string]struct{}{}}
}

func (sh *shard) edit(channel string, change func([]*watcher) []*watcher) {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if sh.watchers[channel] = change(sh.watchers[channel]); len(sh.watchers[channel]) == 0 {
		delete(sh.watchers, channel)
	}
	sh.markChanged(channel)
}

func (sh *shard) markChanged(channel string) {
	sh.changed[channel] = struct{}{}
	chans.Notify(sh.pending)
}

func (sh *shard) each(channel string, f func(*watcher)) {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	for _, w := range sh.watchers[channel] {
		f(w)
	}
}

func (sh *shard) expectEcho(channel string, b transcript.Batch) {
	if !b.Signals() {
		return
	}
	sh.each(channel, func(w *watcher) {
		if !b.Wakes(w.writer) {
			w.echoes++
		}
	})
}

func (sh *shard) wakeAll(channel string) {
	sh.each(channel, func(w *watcher) {
		w.echoes = 0
		w.wake()
	})
}

func (sh *shard) onMessage(m valkey.PubSubMessage) {
	sh.each(m.Channel, func(w *watcher) {
		if w.echoes > 0 {
			w.echoes--
		} else {
			w.wake()
		}
	})
}

func (sh *shard) run(ctx context.Context) {
	for {
		if !chans.Await(ctx, sh.pending) {
			return
		}
		sh.serve(ctx)
		sh.mu.Lock()
		clear(sh.changed)
		for channel := range sh.watchers {
			sh.markChanged(channel)
		}
		sh.mu.Unlock()
		if !ctxtime.Sleep(ctx, resubscribePause) {
			return
		}
	}
}

// serve connects, and keeps the subscriptions current until the connection fails. The link logs why Valkey is unavailable.
func (sh *shard) serve(ctx context.Context) {
	client, err := link.Do(ctx, sh.link, link.FirstToRespond) // all servers of a Valkey Cluster get each message
	if err != nil {
		return
	}
	conn, release := client.Dedicate()
	defer release()
	defer conn.Close() // its subscriptions must not return to the pool
	lost := conn.SetPubSubHooks(valkey.PubSubHooks{
		OnMessage:      sh.onMessage,
		OnSubscription: func(s valkey.PubSubSubscription) { sh.wakeAll(s.Channel) },
	})
	for sh.sync(ctx, conn) == nil {
		select {
		case <-sh.pending:
		case <-time.After(pingInterval):
		case <-lost: //nolint:errcheck // every cause leads to a new connection
			return
		case <-ctx.Done():
			return
		}
	}
}

// sync sends the changes of subscriptions, or else checks a connection that has some.
func (sh *shard) sync(ctx context.Context, conn valkey.DedicatedClient) error {
	var add, remove []string
	sh.mu.Lock()
	for channel := range sh.changed {
		if len(sh.watchers[channel]) > 0 {
			add = append(add, channel)
		} else {
			remove = append(remove, channel)
		}
	}
	check := len(sh.changed) == 0 && len(sh.watchers) > 0
	clear(sh.changed)
	sh.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, subscribeTimeout)
	defer cancel()
	if check {
		return conn.Do(ctx, conn.B().Ping().Build()).NonValkeyError()
	}
	if len(add) > 0 {
		if err := conn.Do(ctx, conn.B().Subscribe().Channel(add...).Build()).Error(); err != nil {
			return err
		}
	}
	if len(remove) > 0 {
		return conn.Do(ctx, conn.B().Unsubscribe().Channel(remove...).Build()).Error()
	}
	return nil
}
