package api

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/internal/network/socket"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/api/crosssite"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/answers"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/bodymem"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/redirect"
)

// answerRoutes returns the routes that resume and cancel an answer. The port of a route with replay serves them without a token.
func (h *handler) answerRoutes() []mux.Route {
	resume := h.declare("GET "+answers.PeerPrefix+"{id}", mux.Peer, h.resumeAnswer)
	resume.Waits = true
	return []mux.Route{resume, h.declare("POST "+answers.PeerPrefix+"{id}/cancel", mux.Peer, h.cancelAnswer)}
}

func (h *handler) cancelAnswer(w http.ResponseWriter, r *http.Request) int {
	var next string
	delay, err := queryCount(r, "delay")
	if delay > 0 {
		next, err = nextSecret(r)
	}
	if delay > answers.MaxCancelSeconds {
		err = fault.New(fault.Invalid, "delay must be at most %d seconds, got %d", answers.MaxCancelSeconds, delay)
	}
	if err != nil {
		return h.fail(w, r, err)
	}
	a, status := h.findAnswer(w, r, next)
	switch {
	case a == nil:
		return status
	case delay > 0:
		a.CancelAfter(time.Duration(delay) * time.Second)
	default:
		a.Cancel()
	}
	w.WriteHeader(http.StatusNoContent)
	return http.StatusNoContent
}

// nextSecret returns the hash of the secret that replaces that of r.
func nextSecret(r *http.Request) (string, error) {
	next := r.URL.Query().Get("next")
	if !answers.IsHash(next) {
		return "", fault.New(fault.Invalid, "next must be 32 lowercase hexadecimal digits, got %.64q", next)
	}
	return next, nil
}

func (h *handler) resumeAnswer(w http.ResponseWriter, r *http.Request) int {
	w, done := socket.ResetOnAbort(w, r)
	defer done()
	ticket, _ := h.ViaRequests.Enter(true)
	defer h.ViaRequests.Leave(ticket)
	w, r, end := h.watchStanding(w, r, sink.Transfer{MayStand: true})
	defer end()
	next, nextErr := nextSecret(r)
	offset, offsetErr := queryCount(r, "offset")
	if err := cmp.Or(nextErr, offsetErr); err != nil {
		return h.fail(w, r, err)
	}
	a, status := h.findAnswer(w, r, next)
	if a == nil {
		return status
	}
	err := h.sendAnswer(w, r, a, offset)
	switch {
	case err == nil:
		return http.StatusOK
	case errors.Is(err, answers.ErrPending):
		w.Header().Set(answers.PendingHeader, h.Via.Answers().Node())
		if a.Waiting() {
			w.Header().Set(answers.WaitingHeader, "true")
		}
		w.WriteHeader(http.StatusAccepted)
		return http.StatusAccepted
	case errors.Is(err, errAnswerBroke):
		return h.fail(w, r, err)
	}
	return h.fail(w, r, &statusError{http.StatusConflict, err.Error()}) // the client keeps a connection that still works
}

var (
	errAnswerBroke = &statusError{http.StatusGone, "the backend's response broke off"}
	errAnswerGone  = &statusError{http.StatusGone, "the answer has expired or was cancelled, or its node has restarted"}
)

// sendAnswer sends the decoded body of an answer from offset on. After an error it has written nothing.
func (h *handler) sendAnswer(w http.ResponseWriter, r *http.Request, a *answers.Answer, offset int64) error {
	rest, err := a.Resume(offset)
	if err != nil {
		return err
	}
	defer rest.Response.Close()
	memory := bodymem.Account{Budget: h.Memory}
	defer memory.Close()
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	body, err := decodeFrom(ctx, rest.Response, rest.Skip, rest.Ended, &memory)
	if errors.Is(err, errBrokeOff) && rest.Ended {
		return errAnswerBroke
	}
	if err != nil {
		return err
	}
	attached, detach := attach(a, w, r)
	defer context.AfterFunc(attached.Context(), cancel)()
	header := w.Header()
	crosssite.RemoveSandbox(header)
	maps.Copy(header, rest.Header)
	if r.URL.Query().Has("offset") { // the browser has applied them, and perhaps newer ones
		header.Del("Set-Cookie")
		header.Del("Clear-Site-Data")
	}
	if r.URL.Query().Has("pad") {
		header.Set(answers.PaddingHeader, "1")
		body = io.MultiReader(strings.NewReader("\n"), body)
	}
	header.Set(answers.NodeHeader, h.Via.Answers().Node())
	if _, fromNode := cluster.HopOf(r); fromNode && h.Regions != nil {
		header.Set(redirect.TargetResponseHeader, "true") // else a relay between regions adds an event
	}
	socket.Of(r).BoundUnsent(maxUnsentBytes)
	err = httpcopy.NewWriter(w, httpcopy.MaxPause).Copy(&http.Response{StatusCode: http.StatusOK, ContentLength: -1, Body: io.NopCloser(body)})
	detach(err == nil) // an error has aborted the connection
	return nil
}

// findAnswer is answers.Table.Authorize for a request. Without an answer, the client has got a response, perhaps from another node.
func (h *handler) findAnswer(w http.ResponseWriter, r *http.Request, next string) (_ *answers.Answer, status int) {
	table, node := h.Via.Answers(), r.URL.Query().Get("node")
	if node == "" || node == table.Node() { // two nodes may have run a repeated request, and their bytes must not mix
		switch a, err := table.Authorize(r.PathValue("id"), r.Header.Get(answers.SecretHeader), next); {
		case err == nil:
			return a, 0
		case errors.Is(err, answers.ErrSecret):
			return nil, h.fail(w, r, &statusError{http.StatusForbidden, err.Error()})
		case node != "":
			return nil, h.fail(w, r, errAnswerGone)
		}
	}
	if h.Cluster != nil {
		status = h.Cluster.ToAnswerHolder(w, r, func(member string) bool { return node != "" && table.TagOf(member) != node })
	}
	if status == 0 {
		status = h.inOtherRegion(w, r)
	}
	if status == 0 {
		status = h.fail(w, r, fault.New(fault.NotFound, "%v", answers.ErrUnknown))
	}
	return nil, status
}
