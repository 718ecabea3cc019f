package batchrun

import (
	"context"
	"encoding/json/jsontext"
	"net/http"

	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
)

// Plan describes what a run would send.
type Plan struct {
	Endpoint      string
	First         jsontext.Value // the body of the first request to send, or nil
	Lines, Reused int
	InputTokens   int64
	OutputTokens  int64 // the sum of the requests' limits
	Unlimited     bool  // a request has no limit
}

// DryRun checks the input and the output as Run does. It sends nothing, and changes no file.
func DryRun(ctx context.Context, o Options) (Plan, error) {
	o.dry = true
	s, err := open(ctx, o)
	if err != nil {
		return Plan{}, err
	}
	defer s.close()
	p := Plan{Endpoint: s.input.endpoint, Lines: s.journal.pending(), Reused: s.reused}
	err = s.input.each(func(r request) error {
		if !s.journal.lacks(r.Key) {
			return nil
		}
		if p.First == nil {
			p.First = r.Body
		}
		estimate := llm.Estimate(http.MethodPost, p.Endpoint, r.Body)
		p.InputTokens += int64(estimate.Input)
		p.OutputTokens += int64(estimate.MaxOutput)
		p.Unlimited = p.Unlimited || estimate.MaxOutput == 0
		return ctx.Err()
	})
	return p, err
}
