package worker

import (
	"context"
	"net/http"

	"github.com/aquifer-fleet/aquifer/node/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/node/pace"
	"github.com/aquifer-fleet/aquifer/node/queue"
)

// do makes an attempt. At a metered target, it also passes the response's rate-limit headers to the queue as soon as they arrive,
// and adds the response's token usage to the signal if the queue needs it. With countTokens, do reads the usage at any target.
func (w *Worker) do(ctx context.Context, t *queue.Turn, c dispatch.Call, countTokens bool) (dispatch.Outcome, pace.Signal, pace.Usage) {
	if !t.Metered() && !countTokens {
		out, sig := w.Sender.Do(ctx, c)
		return out, sig, pace.Usage{}
	}
	var seen struct { // one variable, because the closure moves it to the heap
		body       *llm.UsageReader
		queueNeeds bool
	}
	c.Observe = func(resp *http.Response) {
		seen.queueNeeds = t.Metered() && t.Learn(resp.StatusCode, resp.Header)
		if (seen.queueNeeds || countTokens && resp.StatusCode < http.StatusBadRequest) && resp.Body != http.NoBody {
			seen.body = llm.NewUsageReader(resp.Body, resp.Header)
			resp.Body = seen.body
		}
	}
	out, sig := w.Sender.Do(ctx, c)
	var usage pace.Usage
	if seen.body != nil {
		u, ok := seen.body.Usage()
		usage = pace.Usage{Input: u.Input, Output: u.Output, Reported: ok, Partial: !seen.body.Ended()}
	}
	if seen.queueNeeds {
		sig.Usage = usage
	}
	return out, sig, usage
}
