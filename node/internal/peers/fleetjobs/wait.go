package fleetjobs

import (
	"bytes"
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
)

const (
	// searchGrace is how long a page that has finished jobs waits for the nodes that have not responded yet.
	searchGrace = 500 * time.Millisecond
	// minRoundTime keeps a peer that ends each wait at once from causing a busy loop.
	minRoundTime = 100 * time.Millisecond
)

// WaitRequest is the body of POST /jobs/wait.
type WaitRequest struct {
	JobIDs    []string `json:"job_ids"`
	TimeoutMS int64    `json:"timeout_ms"`
}

// waitResponse is its response, without the field jobs. An ID that it does not name is unfinished, or did not fit.
type waitResponse struct {
	TooLarge    []string          `json:"too_large"`
	NotFound    []string          `json:"not_found"`
	Unavailable map[string]string `json:"unavailable"` // the reason for each ID
}

// Wait returns as soon as some of the given jobs have finished, or at the timeout. Unless user is empty, the jobs of
// other users count as not found. The caller must call release once it has sent the response.
func (s *Service) Wait(ctx context.Context, q WaitRequest, user string) (response []byte, release func(), _ error) {
	deadline := time.Now().Add(time.Duration(q.TimeoutMS) * time.Millisecond)
	for {
		began := time.Now()
		round := s.newWaitRound(ctx, q.JobIDs, user, waitPageBytes)
		round.search(fanout.Fleet)
		round.await(deadline)
		page := round.take()
		closed := chans.Poll(s.cfg.Hub.Closed())
		isOver := len(page.Unavailable) > 0 || !time.Now().Before(deadline)
		if page.hasNews() || (isOver && !closed) {
			return page.forClient(q.JobIDs), round.close, nil
		}
		round.close()
		if closed {
			return nil, nil, fault.New(fault.Draining, "the node is shutting down")
		}
		if !ctxtime.Sleep(ctx, minRoundTime-time.Since(began)) {
			return nil, nil, ctx.Err()
		}
	}
}

// forClient returns the response to a client, in the order of its request. It copies the jobs' JSON, because encoding
// it again would take as long as the first time.
func (p waitPage) forClient(ids []string) []byte {
	size := 0
	for _, outcome := range p.Outcomes {
		size += len(outcome.Job)
	}
	text := append(make([]byte, 0, size+1<<10), `{"jobs":[`...)
	others := waitResponse{Unavailable: p.Unavailable}
	for _, id := range ids {
		outcome, ok := p.Outcomes[id]
		switch {
		case !ok:
			continue
		case outcome.Job != nil:
			text = append(append(text, bytes.TrimSpace(outcome.Job)...), ',')
		case outcome.TooLarge:
			others.TooLarge = append(others.TooLarge, id)
		default:
			others.NotFound = append(others.NotFound, id)
		}
		delete(p.Outcomes, id) // the request may repeat it
		delete(p.Unavailable, id)
	}
	rest, _ := json.Marshal(others, jsontext.AllowInvalidUTF8(true)) // strings always encode
	return append(append(bytes.TrimSuffix(text, []byte(",")), "],"...), rest[1:]...)
}
