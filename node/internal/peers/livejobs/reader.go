package livejobs

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/groups"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// The pause between two reads of a job doubles within these bounds, while each read ends at once.
const minPause, maxPause = 50 * time.Millisecond, time.Second

// apiURL is the base URL of the requests in process.
const apiURL = "http://localhost"

// errNotCancelled names no node, because a browser gets it.
var errNotCancelled = errors.New("a node that has the job or its group is unavailable; cancel it again")

// Reader implements websocket.Jobs. It reaches a job through the node's API, which finds it in any node and region.
type Reader struct {
	// Groups must be set before the first call. It is nil if the store does not support groups.
	Groups *groups.Service

	api       http.RoundTripper
	client    *client.Client
	textBytes int
}

// NewReader returns a Reader that calls api. A text has at most textBytes, which must fit a character.
func NewReader(api http.Handler, textBytes int) *Reader {
	r := &Reader{api: client.InProcess(api), textBytes: textBytes}
	r.client, _ = client.New(apiURL, r.api) // the URL is valid
	return r
}

// Follow implements websocket.Jobs.
func (r *Reader) Follow(ctx context.Context, id string, ended <-chan struct{}, send func(protocol.JobUpdate)) {
	f := &follower{Reader: r, id: id, ended: ended, send: send}
	for pause := minPause; ctx.Err() == nil; pause = min(2*pause, maxPause) {
		isLast, began, offset := chans.Poll(ended), time.Now(), f.offset
		if isLast && f.complete {
			return
		}
		live := f.read(ctx)
		mayHaveMore := f.offset != offset && !f.complete // a slow socket makes the API abort its response
		if (isLast || !live) && !mayHaveMore {
			return
		}
		if time.Since(began) > maxPause {
			pause = minPause
		}
		select {
		case <-time.After(pause):
		case <-ended:
		case <-ctx.Done():
		}
	}
}

// follower is what one socket has got of one job.
type follower struct {
	*Reader
	id        string
	ended     <-chan struct{}
	send      func(protocol.JobUpdate)
	announced bool // the socket has the job's key
	sentText
}

// read sends what the socket lacks, until the response ends or breaks. It reports whether the job is still live.
func (f *follower) read(ctx context.Context) bool {
	j, err := f.client.Peek(ctx, f.id)
	missing := fault.Is(err, fault.NotFound)
	if err != nil && !missing {
		return true // its node is absent
	}
	live := !missing && (!j.Status.Ended() || j.Webhook.State == job.WebhookPending)
	switch {
	case !live && !f.announced:
		return false
	case !live && j.Webhook.State != job.WebhookDelivered:
		f.send(protocol.JobUpdate{Gone: true})
		return false
	case !f.announced:
		f.announced = true
		f.send(protocol.JobUpdate{IdempotentKey: j.IdempotentKey})
	}
	lacksText := !f.complete && j.Result != nil && j.Result.ResponseStatus != 0
	if !j.Status.Ended() || lacksText {
		f.readResponse(ctx, &j)
	}
	return live
}

// readResponse waits for the job's response, and sends it until it ends or breaks.
func (f *follower) readResponse(ctx context.Context, j *client.Job) {
	ctx, abort := context.WithCancel(ctx)
	defer abort()
	stopWaiting := f.whileWaiting(ctx, j, abort)
	req, _ := http.NewRequestWithContext(ctx, http.MethodGet, apiURL+"/jobs/"+url.PathEscape(f.id)+"/response", nil)
	resp, err := f.api.RoundTrip(req)
	stopWaiting()
	if err != nil {
		return
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusOK {
		f.sendResponse(resp)
	}
}

// whileWaiting sends the progress of the job's group, until stop returns. It calls abort if the job ends without a
// response, which the API would notice only a second later.
func (f *follower) whileWaiting(ctx context.Context, j *client.Job, abort func()) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	if !j.Status.Ended() {
		running.Go(func() {
			if chans.Await(ctx, f.ended) {
				abort()
			}
		})
	}
	if j.After != "" && j.Progress.Phase == "waiting" && len(j.Attempts) == 0 && f.Groups != nil {
		running.Go(func() { f.sendProgress(ctx, groups.RefOf(j.UserID, j.After)) })
	}
	return func() {
		cancel()
		running.Wait()
	}
}

func (f *follower) sendProgress(ctx context.Context, group groups.Ref) {
	for c := range f.Groups.Watch(ctx, group) {
		p := protocol.Progress{Total: c.Total, Finished: c.Completed + c.Failed, Failed: c.Failed}
		f.send(protocol.JobUpdate{Progress: &p})
	}
}

// Cancel implements websocket.Jobs.
func (r *Reader) Cancel(ctx context.Context, id string) error {
	j, err := r.client.Peek(ctx, id)
	if err == nil && !j.Status.Ended() {
		err = r.cancel(ctx, &j)
	}
	if err != nil && !fault.Is(err, fault.NotFound) && !fault.Is(err, fault.Conflict) { // those two have ended
		return errNotCancelled
	}
	return nil
}

// cancel begins with the groups, because a client can no longer cancel them once the job has ended.
func (r *Reader) cancel(ctx context.Context, j *client.Job) error {
	if j.After != "" && r.Groups != nil {
		if _, err := r.Groups.CancelGroup(ctx, groups.RefOf(j.UserID, j.After), groups.EarlierStages); err != nil {
			return err
		}
	}
	_, err := r.client.Cancel(ctx, j.JobID)
	return err
}
