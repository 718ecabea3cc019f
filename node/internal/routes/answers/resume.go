package answers

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
)

// The reasons for which a client gets no bytes.
var (
	ErrUnknown = errors.New("no answer has this ID")
	ErrSecret  = errors.New(SecretHeader + " is wrong, or has been used before")
	ErrPending = errors.New("the response has not begun; ask again")
	ErrNotKept = errors.New("the node does not keep the response from this offset")
)

// Authorize returns the answer with an ID, if its secret is one of up to two that a comma separates. next is the hash of the answer's new
// secret: each works once, because a proxy may log a request's headers.
func (t *Table) Authorize(id, secrets, next string) (*Answer, error) {
	first, second, _ := strings.Cut(secrets, ",")
	first, second = Hash(first), Hash(strings.TrimSpace(second))
	t.mu.Lock()
	defer t.mu.Unlock()
	a := t.byID[id]
	switch {
	case a == nil:
		return nil, ErrUnknown
	case secrets == "" || a.secretHash != first && a.secretHash != second:
		return nil, ErrSecret
	}
	a.secretHash, a.departure = next, nil
	return a, nil
}

// Rest is what a client that resumes an answer gets.
type Rest struct {
	// Response has the body as the backend has encoded it. The client already has Skip of its decoded bytes.
	Response *relay.Response
	Skip     int64
	Header   http.Header
	// Ended is set if the body will not grow.
	Ended bool
}

// Resume returns the answer from an offset of its decoded body. The caller must close Rest.Response.
func (a *Answer) Resume(offset int64) (Rest, error) {
	kept, rest, err := a.beginResume()
	if err != nil {
		return rest, err
	}
	if a.encoded {
		rest.Skip = offset
	}
	if rest.Response = kept.Open(offset - rest.Skip); rest.Response == nil {
		return rest, ErrNotKept
	}
	missedBytes := !a.encoded && offset < kept.Spool().Size()
	a.table.mu.Lock()
	defer a.table.mu.Unlock()
	if !a.wasResumed && (missedBytes || len(a.connections) == 0) { // a client also resumes a stream that is merely quiet
		a.wasResumed = true
		a.table.resumed[a.request.Route]++
	}
	return rest, nil
}

func (a *Answer) beginResume() (*relay.Kept, Rest, error) {
	a.table.mu.Lock()
	defer a.table.mu.Unlock()
	switch {
	case repeatsRequest(a.status):
		return nil, Rest{}, ErrNotKept
	case a.kept != nil && (!a.encoded || a.hasBytes || !a.filling): // a decoder blocks without its first bytes
		return a.kept, Rest{Header: maps.Clone(a.header), Ended: !a.filling}, nil
	case a.expiry != nil:
		a.hold(time.Now())
		a.clientReturned()
	}
	return nil, Rest{}, ErrPending
}

// Join waits for the response on behalf of a repeated request. The caller must close it. The error may be that of the first request.
func (a *Answer) Join(ctx context.Context) (*relay.Response, error) {
	if !chans.Await(ctx, a.decided) {
		return nil, ctx.Err()
	}
	if a.failure != nil && !errors.Is(a.failure, context.Canceled) {
		return nil, a.failure
	}
	if a.kept != nil {
		if resp := a.kept.Open(0); resp != nil {
			return resp, nil
		}
	}
	return nil, ErrNotKept
}
