package api

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/internal/network/socket"
	"github.com/aquifer-fleet/aquifer/internal/provider/contentcoding"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/bodymem"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// apiKeyHeader carries the caller's API key to the node that has the job. Nodes do not forward Authorization.
	apiKeyHeader = aqueductPrefix + "Api-Key"
	// credentialsHeader does the same for the caller's routing.Credentials.
	credentialsHeader = aqueductPrefix + "Credentials"
)

var (
	errOtherKey = &statusError{http.StatusForbidden, "the response of a route call requires the call's API key and other credentials, or an admin token"}
	errGone     = &statusError{http.StatusGone, "the node no longer has the response: it was not kept, it has expired or exceeded " +
		"the AQUIFER_SPOOL_* limits, the disk was full, or the node has restarted"}
	errBrokeOff = &statusError{http.StatusBadGateway, "the target's response broke off or cannot be decoded"}
)

// response serves GET /jobs/{id}/response, which sends the decoded body of the target's response from an offset, and follows it.
func (h *handler) response(w http.ResponseWriter, r *http.Request, id job.ID) int {
	w, done := socket.ResetOnAbort(untrustedWriter{w}, r)
	defer done()
	offset, offsetErr := queryCount(r, "offset")
	attempt, attemptErr := queryCount(r, "attempt")
	if err := cmp.Or(offsetErr, attemptErr); err != nil {
		return h.fail(w, r, err)
	}
	r = r.Clone(r.Context())
	r.Header.Set(apiKeyHeader, cmp.Or(routing.APIKey(r.Header), r.Header.Get(apiKeyHeader)))
	if _, fromPeer := cluster.HopOf(r); !fromPeer {
		r.Header.Set(credentialsHeader, string(routing.Presented(r.Header)))
	}
	return h.atHolder(w, r, id, func() (int, error) {
		waiter := h.Clients.NewWaiter(nil)
		defer waiter.Leave()
		resp, err := h.awaitResponse(r, waiter, id, int(attempt))
		if err == nil {
			defer resp.Payload.Close()
			err = h.sendFrom(w, r, resp, offset, !waiter.State().InFlight)
		}
		if err != nil && r.Context().Err() != nil {
			return statusClientClosed, nil
		}
		return http.StatusOK, err
	})
}

func queryCount(r *http.Request, name string) (int64, error) {
	text := r.URL.Query().Get(name)
	n, err := strconv.ParseInt(cmp.Or(text, "0"), 10, 64)
	if err != nil || n < 0 {
		return 0, fault.New(fault.Invalid, "%s must be a whole number, 0 or more, got %.64q", name, text)
	}
	return n, nil
}

// awaitResponse waits until a job's response has begun. It must be that of the given attempt, unless that is 0.
func (h *handler) awaitResponse(r *http.Request, waiter *relay.Waiter, id job.ID, attempt int) (*relay.Response, error) {
	ctx := r.Context()
	s, err := h.Jobs.Get(ctx, id)
	if err == nil {
		err = mayRead(r, s)
	}
	if err != nil {
		return nil, err
	}
	waiter.Join(id)
	poll := time.NewTicker(time.Second) // a job can also end, or leave the node, without an attempt
	defer poll.Stop()
	for end := time.Now().Add(relay.MaxWait); err == nil; s, err = h.Jobs.Get(ctx, id) {
		// The store shows the end of an attempt before the waiter does, so s is read first.
		switch state, ended := waiter.State(), s.State.Phase().Ended(); {
		case state.Response != nil && attempt != 0 && state.Response.Attempt != attempt:
			return nil, otherAttempt(attempt, state.Response.Attempt)
		case state.Response != nil:
			return state.Response, nil
		case attempt != 0 && (attempt != s.State.Tried || !ended && !s.State.Open()):
			return nil, otherAttempt(attempt, s.State.Tried)
		case state.Lost && !ended:
			return nil, errGone
		case ended && !state.InFlight:
			return h.storedResponse(ctx, s)
		case time.Now().After(end):
			return nil, &fault.Error{Kind: fault.Unavailable, Detail: "the job has no response yet; ask again", RetryAfter: time.Second}
		case h.Draining() && !state.InFlight:
			return nil, h.drainingFault()
		}
		select {
		case <-waiter.Changed():
		case <-poll.C:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return nil, err
}

// mayRead returns nil if the job's response is available to the caller.
func mayRead(r *http.Request, s job.Snapshot) error {
	q := &s.Job.Request
	needsCredentials := q.Route != "" && r.Header.Get(mux.AdminHeader) == ""
	switch {
	case needsCredentials && q.Attached && q.Withheld == nil && slices.ContainsFunc(q.Headers, isRedacted):
		return errGone // the call has failed, and the node has no credentials left to compare
	case needsCredentials && !hasCredentialsOf(r.Header, q):
		return errOtherKey
	case q.Route == "" && !q.StreamResponse && !s.State.Phase().Ended():
		return fault.New(fault.Conflict, "the job has not finished, and was submitted without stream_response")
	}
	return nil
}

func isRedacted(h job.Header) bool { return strings.Contains(h.Value, job.Redacted) }

// hasCredentialsOf reports whether a reader has presented the API key and the other credentials in a route call's headers. Clients
// do not repeat the call's query. On a route with API keys, the client's API key is a token, which the node has already checked.
func hasCredentialsOf(h http.Header, q *job.Request) bool {
	caller := job.Request{UserID: q.UserID, Headers: []job.Header{{Name: "Authorization", Value: h.Get(apiKeyHeader)}}}
	presented := routing.Credentials(h.Get(credentialsHeader))
	sameKey := routing.UsesBackendKeys(q) || job.TenantOf(&caller) == job.TenantOf(q)
	return sameKey && presented.Include(routing.CredentialsOf(q))
}

func otherAttempt(asked, latest int) error {
	if asked > latest {
		return fault.New(fault.Conflict, "attempt must be at most %d, the job's latest, got %d", latest, asked)
	}
	return fault.New(fault.Conflict, "the bytes of attempt %d are obsolete, because the job runs again; read from offset 0 without attempt", asked)
}

func (h *handler) storedResponse(ctx context.Context, s job.Snapshot) (*relay.Response, error) {
	if s.State.Result == nil {
		return nil, &statusError{http.StatusBadGateway, "the job has ended without a whole response: " + s.State.Reason}
	}
	resp, err := relay.Stored(ctx, h.ResultBodies, s)
	if resp == nil && err == nil {
		return nil, errGone
	}
	return resp, err
}

// sendFrom sends the decoded body of resp from offset on. After an error it has written nothing.
//
// Offsets count decoded bytes, because those are all that a client such as fetch sees.
func (h *handler) sendFrom(w http.ResponseWriter, r *http.Request, resp *relay.Response, offset int64, ended bool) error {
	memory := bodymem.Account{Budget: h.Memory}
	defer memory.Close()
	body, err := decodeFrom(r.Context(), resp, offset, ended, &memory)
	if err != nil {
		return err
	}
	header := w.Header()
	httpcopy.Header(header, resp.Header, func(name string) bool { return name != "Content-Type" })
	header.Set("Cache-Control", "no-store")
	header.Set("X-Accel-Buffering", "no")
	setProtocolHeader(header, aqueductPrefix+"Upstream-Status", aquiferPrefix+"Upstream-Status", strconv.Itoa(resp.Status))
	setAttempt(header, resp)
	if r.Method != http.MethodHead {
		_ = newWriter(w, r).Copy(&http.Response{StatusCode: http.StatusOK, ContentLength: -1, Body: io.NopCloser(body)}) // an error has aborted the connection
	}
	return nil
}

// decodeFrom returns the decoded body of resp from offset on. ended is set if that body will not grow.
func decodeFrom(ctx context.Context, resp *relay.Response, offset int64, ended bool, memory *bodymem.Account) (io.Reader, error) {
	codings := contentcoding.ClientDecodes(resp.Header)
	decoded, err := contentcoding.NewReader(resp.Reader(ctx), codings)
	if err != nil {
		return nil, &statusError{http.StatusBadGateway, "the target's response cannot be decoded: " + err.Error()}
	}
	body := bufio.NewReader(memory.Reader(decoded, contentcoding.WindowBytes(codings)))
	switch skipped, err := io.CopyN(io.Discard, body, offset); {
	case err == io.EOF: //nolint:errorlint // Read returns io.EOF unwrapped
		return nil, &statusError{http.StatusRequestedRangeNotSatisfiable, fmt.Sprintf("offset must be at most %d, the size of the body, got %d", skipped, offset)}
	case fault.Is(err, fault.Overloaded):
		return nil, err
	case err != nil:
		return nil, errBrokeOff
	}
	if ended { // a client that got only aborted connections would ask for ever
		if _, err := body.Peek(1); err != nil && err != io.EOF {
			return nil, errBrokeOff
		}
	}
	return body, nil
}

func setAttempt(h http.Header, resp *relay.Response) {
	setProtocolHeader(h, aqueductPrefix+"Attempt", aquiferPrefix+"Attempt", strconv.Itoa(resp.Attempt))
}
