package runner

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"

	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/internal/wire/sdkerror"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// limitReached reports whether the command has used its --max-tokens. The first time, it cancels the calls that wait.
func (s *session) limitReached() bool {
	if s.MaxTokens == 0 {
		return false
	}
	if s.overLimit.Load() {
		return true
	}
	if s.report().UsedTokens < s.MaxTokens {
		return false
	}
	if s.overLimit.CompareAndSwap(false, true) {
		s.active.Go(s.cancelWaiting)
	}
	return true
}

// checkSocket ends a WebSocket of the command at --max-tokens. See wstap.WithLimit.
func (s *session) checkSocket(uncounted int64) error {
	if !s.limitReached() && uncounted < s.MaxTokens {
		return nil
	}
	s.rejected.Add(1)
	return fmt.Errorf("this run has used the %d tokens that aquifer run --max-tokens allows", s.MaxTokens)
}

// cancelWaiting cancels the command's calls that have not been sent. Those in flight are paid for, and finish.
func (s *session) cancelWaiting() {
	ctx, c := context.Background(), s.node.Client()
	var ids []string
	for j, err := range c.List(ctx, client.Query{UserID: s.User, Status: job.Queued}) {
		if err == nil {
			ids = append(ids, j.JobID)
		}
	}
	eachOldestFirst(ids, func(id string) {
		if s.isWaiting(id) {
			_, _ = c.Cancel(ctx, id) // it may have ended
		}
	})
}

// usesTokens reports whether a request can run a model.
func usesTokens(r *http.Request) bool {
	return r.Method == http.MethodPost || httpcopy.IsWebSocket(r.Header)
}

// rejectOverLimit responds with a status that no SDK retries.
func (s *session) rejectOverLimit(w http.ResponseWriter) {
	s.rejected.Add(1)
	clear(w.Header())
	w.Header().Set("X-Should-Retry", "false")
	writeError(w, http.StatusPaymentRequired, sdkerror.Detail{
		Code:    "max_tokens_reached",
		Message: fmt.Sprintf("the call was not sent, because this run has used the %d tokens that aquifer run --max-tokens allows", s.MaxTokens),
	})
}

// limitedWriter is the response of a call under --max-tokens.
type limitedWriter struct {
	http.ResponseWriter
	session  *session
	replaced bool // the client has got rejectOverLimit instead
	request  llm.Request
	response *llm.Inspector // nil unless the response is successful, and a stream or a model's
}

// estimate inspects the request, whose body stays readable.
func (w *limitedWriter) estimate(r *http.Request) error {
	if !llm.UsesTokens(r.Method, r.URL.Path) {
		return nil
	}
	body, err := io.ReadAll(io.LimitReader(r.Body, maxRequestBytes))
	w.request = llm.Estimate(r.Method, r.URL.Path, body)
	r.Body = io.NopCloser(io.MultiReader(bytes.NewReader(body), r.Body))
	return err
}

// Unwrap is for http.ResponseController.
func (w *limitedWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// WriteHeader replaces the node's error for a call that cancelWaiting has cancelled. A response of the target names its attempt.
func (w *limitedWriter) WriteHeader(status int) {
	w.replaced = status == http.StatusConflict && w.session.overLimit.Load() && w.Header().Get("X-Aqueduct-Attempt") == ""
	if w.replaced {
		w.session.rejectOverLimit(w.ResponseWriter)
		return
	}
	fromModel := w.request.Model != "" || llm.FormatOf(w.Header()) != llm.Document
	if status == http.StatusOK && fromModel {
		w.response = llm.NewInspector(w.Header(), true)
	}
	w.ResponseWriter.WriteHeader(status)
}

func (w *limitedWriter) Write(b []byte) (int, error) {
	if w.replaced {
		return len(b), nil
	}
	if w.response != nil {
		w.response.Add(b, false)
	}
	return w.ResponseWriter.Write(b)
}

// charge applies the limit after a call. It estimates a response without usage, such as OpenAI's default stream.
func (w *limitedWriter) charge() {
	if w.response != nil {
		w.response.Add(nil, true)
		if _, reported := w.response.Usage(); !reported && w.request.Input > 0 {
			output := float64(max(w.response.EstimatedOutput(), w.response.Events()))
			w.session.estimated.Add(int64(w.request.Input + min(output, cmp.Or(w.request.MaxOutput, output))))
		}
		w.response.Close()
	}
	w.session.limitReached()
}
