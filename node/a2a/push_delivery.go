package a2a

import (
	"context"
	"encoding/json"
	"maps"
	"sync"
	"time"

	sdk "github.com/a2aproject/a2a-go/v2/a2a"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/api/agentrpc"
)

const (
	// The time between two reads of a job grows from minPollInterval to maxPollInterval.
	minPollInterval = 50 * time.Millisecond
	maxPollInterval = 5 * time.Second
	// scanPauseFactor is the least pause after a scan of the outbox, as a multiple of the scan's duration.
	scanPauseFactor = 10
	// maxMissing is how long a notification waits for a task that no node has. The task's node may be down.
	maxMissing = 24 * time.Hour
)

// run keeps one watcher for each notification on this node, until ctx ends. Notifications also arrive and leave with
// a handoff or a takeover, so it scans the outbox.
func (n *notifier) run(ctx context.Context) {
	var watchers sync.WaitGroup
	defer watchers.Wait()
	watched := make(map[string]context.CancelFunc)
	for ctx.Err() == nil {
		began := time.Now()
		if keys, err := n.host.Outbox.Waiting(ctx); err == nil { // the next scan repeats a failed one
			n.waiting.Store(int64(len(keys)))
			maps.DeleteFunc(watched, func(id string, stop context.CancelFunc) bool {
				if keys[id] == "" {
					stop()
				}
				return keys[id] == ""
			})
			for id, key := range keys {
				if watched[id] == nil {
					watching, stop := context.WithCancel(ctx)
					watched[id] = stop
					watchers.Go(func() { n.watch(watching, id, key) })
				}
			}
		}
		ctxtime.Sleep(ctx, scanPauseFactor*time.Since(began))
		select {
		case <-n.added:
		case <-time.After(maxPollInterval):
		case <-ctx.Done():
		}
	}
}

// watch sends a notification once its task has ended. It returns when ctx ends.
//
// watch polls the job. A stream would count as the delivery of the result, and the node would skip the job's webhook.
func (n *notifier) watch(ctx context.Context, id, key string) {
	c, ok := configOf(key)
	ref, isTask := parseTaskID(c.TaskID)
	if !ok || !isTask { // another adapter has added it
		return
	}
	seenAt := time.Now()
	for interval := minPollInterval; ctxtime.Sleep(ctx, interval); interval = min(interval*5/4, maxPollInterval) {
		j, err := n.host.Client.Peek(ctx, ref.jobID)
		switch {
		case !fault.Is(err, fault.NotFound):
			seenAt = time.Now()
		case time.Since(seenAt) > maxMissing:
			_, _ = n.host.Client.Cancel(ctx, id) // the next round repeats it
		}
		if err != nil || !j.Status.Ended() {
			continue
		}
		body, err := json.Marshal(sdk.StreamResponse{Event: newTask(ref, agentrpc.OutcomeOf(j))})
		if err == nil {
			err = n.host.Outbox.Send(ctx, id, body)
		}
		if err != nil && ctx.Err() == nil {
			n.host.Logger.Warn("failed to queue a push notification; retrying", "job_id", ref.jobID, "error", err)
		}
		interval = maxPollInterval
	}
}
