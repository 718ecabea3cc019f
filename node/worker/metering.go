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
// and adds the response's token usage to the signal.
func (w *Worker) do(ctx context.Context, t *queue.Turn, c dispatch.Call) (dispatch.Outcome, pace.Signal) {
	if !t.Metered() {
		return w.Sender.Do(ctx, c)
	}
	var body *llm.UsageReader
	c.Observe = func(resp *http.Response) {
		if t.Learn(resp.StatusCode, resp.Header) && resp.Body != http.NoBody {
			body = llm.NewUsageReader(resp.Body, resp.Header)
			resp.Body = body
		}
	}
	out, sig := w.Sender.Do(ctx, c)
	if body != nil {
		u, ok := body.Usage()
		sig.Usage = pace.Usage{Input: u.Input, Output: u.Output, Reported: ok, Partial: !body.Ended()}
	}
	return out, sig
}
