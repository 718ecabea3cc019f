package calls

import (
	"math"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Request describes one request of a route's call to a backend.
type Request struct {
	Model   string
	Backend string // the member of a pool, or "" for a route with a URL

	// Input includes Cached, whichever way the provider reports them.
	Input, Cached, Output int64
	// Estimated is set if the response has not reported its final tokens.
	Estimated bool
	// FirstToken is the time from the request to the first output of a stream, or 0.
	FirstToken time.Duration

	// Whole is set if the response had a successful status and was read up to its last event. ErrorInBody is set if it failed anyway.
	Whole, ErrorInBody bool
	// CountedByCarrier is set if another member records the request, and the end of its call.
	CountedByCarrier bool
}

// Measure reads the tokens of a request from the body of its successful response, which may have been cut off. It estimates missing
// ones only if runsModel is set.
func Measure(call *job.Call, body *llm.Reader, sentAt time.Time, runsModel bool) Request {
	reported, _ := body.Usage()
	cached, _ := body.CacheHits()
	r := Request{Input: int64(reported.Input + body.CacheRead()), Output: int64(reported.Output), Whole: body.Whole()}
	r.Cached = min(int64(cached), r.Input)
	if firstToken, streamed := body.FirstTokenAt(); streamed {
		r.FirstToken = max(firstToken.Sub(sentAt), 1)
	}
	found := r.Input+r.Output > 0 // some servers report only zeros
	final := found && r.Whole && body.Failure() == nil
	onlyError := body.Failure() != nil && !body.Failure().AfterOutput
	if final || onlyError || !runsModel {
		return r
	}
	r.Estimated = true
	if r.Input == 0 {
		r.Input = Abandoned(call).Input
	}
	generated := int64(body.EstimatedOutput())
	if call.MaxOutputTokens > 0 {
		generated = min(generated, int64(call.MaxOutputTokens))
	}
	r.Output = max(r.Output, generated)
	return r
}

// Abandoned describes a request that the node has ended while the model was working on it. Only its prompt is known.
func Abandoned(call *job.Call) Request {
	return Request{Input: int64(math.Ceil(call.InputTokens)), Estimated: true}
}
