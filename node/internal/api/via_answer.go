package api

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/routes"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/answers"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// beginAnswer is answers.Table.Begin for a web request. It returns nil unless a page has marked the request.
func (h *handler) beginAnswer(r *http.Request, q *job.Request, isUpload bool) (_ *answers.Answer, repeat bool) {
	request, resumable := answers.RequestOf(r, q, isUpload)
	if !resumable {
		return nil, false
	}
	return h.Via.Answers().Begin(r.Context(), request)
}

// runAnswer is runWeb for the request that has begun client.Answer. It returns when the response has ended, even if the client has gone.
func (h *handler) runAnswer(
	w http.ResponseWriter, r *http.Request, route *routing.Route, q *job.Request, client routes.Client,
) (got routes.Result, status int, err error) {
	a, links := client.Answer, h.Via.RewriteLinks(w, r, route, q.URL)
	attached, detach := attach(a, w, r)
	defer detach(false)
	defer func() { a.End(err) }()
	if client.Transfer.Upload != nil {
		a.SetUpload(client.Transfer.Upload.Incomplete)
	}
	defer context.AfterFunc(r.Context(), func() {
		if client.Transfer.Upload.Incomplete() {
			a.Cancel()
		}
	})()
	status = statusClientClosed
	got, err = h.Via.ServeWeb(a.Context(), route, client, q, func(got routes.Result) (whole bool) {
		resp := got.Response
		setJobID(w.Header(), got.ID)
		a.SetJob(got.ID)
		status = resp.Status
		ctx, cancel := context.WithCancel(a.Context())
		defer cancel()
		if resp.Standing != nil {
			defer h.Via.OnCloseSockets(cancel)()
		}
		first := a.Keep(resp, links.ForClient)
		if first == nil {
			answers.MarkRedirect(w.Header(), r, resp)
			return writeResponse(w, r.WithContext(ctx), resp)
		}
		var filling sync.WaitGroup
		filling.Go(func() { whole = a.Fill(ctx, resp) })
		detach(h.writeKept(w, attached, first))
		filling.Wait()
		return whole
	})
	if errors.Is(err, context.Canceled) && r.Context().Err() == nil { // the cancellation has overtaken the hang-up
		err = fault.New(fault.Conflict, "the page has cancelled the request")
	}
	return got, status, err
}

// joinAnswer serves a request that a browser has repeated. A GET needs only its URL, which logs have, so it gets no bytes.
func (h *handler) joinAnswer(w http.ResponseWriter, r *http.Request, a *answers.Answer) (status int, err error) {
	if r.Method == http.MethodGet {
		w.Header().Set(answers.RepeatHeader, "true")
		w.Header().Set(answers.NodeHeader, h.Via.Answers().Node())
		return 0, fault.New(fault.Conflict, "a request with this aqueduct_stream has already run; resume it, or remove the parameter")
	}
	r, detach := attach(a, w, r)
	defer detach(false)
	resp, err := a.Join(r.Context())
	if errors.Is(err, answers.ErrNotKept) {
		err = &routes.TargetError{Detail: "the request repeats one whose response is no longer kept", MaybeExecuted: true}
	}
	if err != nil {
		return 0, err
	}
	detach(h.writeKept(w, r, resp))
	return resp.Status, nil
}

// writeKept sends an answer as the backend has sent it, and closes it.
func (h *handler) writeKept(w http.ResponseWriter, r *http.Request, resp *relay.Response) (delivered bool) {
	defer resp.Close()
	w.Header().Set(answers.NodeHeader, h.Via.Answers().Node())
	return writeResponse(w, r, resp)
}

// attach makes a request a connection of an answer, until its client hangs up or another connection replaces it. The returned request
// then ends. The caller must call detach before its handler returns.
func attach(a *answers.Answer, w http.ResponseWriter, r *http.Request) (_ *http.Request, detach func(delivered bool)) {
	ctx, cancel := context.WithCancel(r.Context())
	conn := a.Attach(func() {
		cancel()
		_ = http.NewResponseController(w).SetWriteDeadline(time.Unix(1, 0)) // a write to a dead connection may be blocked
	})
	stop := context.AfterFunc(ctx, func() { conn.Detach(false) })
	return r.WithContext(ctx), func(delivered bool) {
		stop()
		conn.Detach(delivered)
		cancel()
	}
}
