package relay

import (
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
	"github.com/aquifer-fleet/aquifer/node/internal/worker"
)

// webReadAhead covers a page or a script. Reading further ahead of a large download would free no slot.
const webReadAhead = 2 << 20

// WebClient receives the response of a web request if that is too large or too slow to be passed on whole.
type WebClient interface {
	sink.PausePolicy
	// Stream must not block. The attempt fills the response's stream, so another goroutine must read and close it.
	Stream(head *sink.Head, resp *Response)
}

// WebAttempt carries the response of one attempt of a web request.
type WebAttempt struct {
	attempt
	reader *sink.Reader
}

// NewWebAttempt returns the attempt of a web request that is about to be sent. The caller must call End.
func (c *Clients) NewWebAttempt(client WebClient) *WebAttempt {
	a := &WebAttempt{spool: sink.NewSpool(min(c.cfg.ReadAheadBytes, webReadAhead), c.Budget)}
	a.reader = a.spool.Open()
	a.sink = sink.New(a.spool, nil, func(_ sink.State, head *sink.Head) {
		a.head = head
		a.reader.AllowPauses(client)
		client.Stream(head, a.streamTo(a.reader))
	})
	return a
}

// Sink returns where the dispatcher writes the response.
func (a *WebAttempt) Sink() *sink.Attempt { return a.sink }

// End ends the attempt's stream. If there is none, it returns the whole response, or nil if the client gets none from this attempt.
// The caller must not use the answer's body afterwards.
func (a *WebAttempt) End(answer *worker.Answer) *Response {
	streamed := a.head != nil
	if !streamed {
		a.reader.Close() // frees what the sink has held back
	}
	switch {
	case streamed && isFinal(answer):
		a.trailer = answer.Trailer
		a.spool.End(nil)
	case streamed:
		a.spool.End(errBroken)
	case isFinal(answer) && !answer.Truncated:
		resp := takeResponse(answer)
		resp.lender = a.sink
		return resp
	}
	a.sink.FreeBody()
	return nil
}

// NewSpool returns the spool of a stream that this node carries for its owner.
func (c *Clients) NewSpool() *sink.Spool { return sink.NewSpool(c.cfg.ReadAheadBytes, c.Budget) }
