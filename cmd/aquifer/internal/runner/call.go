package runner

import (
	"bytes"
	"io"
	"maps"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/replay"
	"github.com/aquifer-fleet/aquifer/internal/network/wstap"
	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/internal/wire/sigv4"
)

// maxRequestBytes is the largest max_body of a route.
const maxRequestBytes = 256 << 20

// call is a request of the command.
type call struct {
	jobID   string
	arrived time.Time
	keep    bool        // the response belongs in the log
	slot    replay.Slot // set if keep is
	request llm.Call    // with the URL at the provider; set if keep is
	closing bool        // closeStream ends the call
	// credentials are the headers that GET /jobs/{id}/response requires.
	credentials http.Header
}

// serveCall answers a request to a route from the log, or else passes it to the node.
func (s *session) serveCall(w http.ResponseWriter, r *http.Request) {
	if !s.enter() {
		reject(w, http.StatusServiceUnavailable, "the command has exited")
		return
	}
	c := &call{arrived: time.Now(), keep: s.log != nil && replay.Applies(r) && s.log.Reclaim()}
	defer func() {
		if !c.closing {
			s.leave()
		}
	}()
	r.Header.Set("X-Aqueduct-User-Id", s.User)
	if r.Header.Get("X-Promptfoo-Version") != "" {
		s.cachesByURL.Store(true)
	}
	s.addVersion(r)
	if c.keep && s.claim(w, r, c) {
		return
	}
	if s.MaxTokens > 0 && usesTokens(r) {
		if s.limitReached() {
			s.release(c)
			_, _ = io.Copy(io.Discard, http.MaxBytesReader(w, r.Body, maxRequestBytes)) // or the client may see a reset, and retry
			s.rejectOverLimit(w)
			return
		}
		limited := &limitedWriter{ResponseWriter: w, session: s}
		if err := limited.estimate(r); err != nil {
			s.release(c)
			reject(w, http.StatusBadRequest, "cannot read the request body: "+err.Error())
			return
		}
		defer limited.charge()
		w, r = limited, r.WithContext(wstap.WithLimit(r.Context(), s.checkSocket))
	}
	rec := &recorder{ResponseWriter: w, keep: c.keep}
	rec.onError = func() { // a prompt retry must find the slot free
		s.release(c)
		c.keep, rec.keep = false, false
	}
	defer s.settle(c, rec) // the handler panics with http.ErrAbortHandler if the client leaves before the response
	s.node.Handler().ServeHTTP(rec, r)
	if rec.status >= http.StatusBadRequest {
		s.noteFailure(r, rec.status)
	}
}

// settle decides what becomes of a call whose request has ended.
func (s *session) settle(c *call, rec *recorder) {
	c.jobID = rec.Header().Get("X-Aqueduct-Job-Id")
	s.inheritCredentials(c)
	switch {
	case rec.complete():
		s.setAbandoned(c.jobID, nil) // a retry may have taken the job over
		s.keep(c, rec)
	case rec.status != 0 && rec.Header().Get("Content-Length") == "":
		c.closing = true
		go s.closeStream(c)
	default:
		s.setAbandoned(c.jobID, c)
		if s.release(c); c.jobID != "" {
			s.noteHangUp(c)
		}
	}
}

// claim sets the slot of a call. It reports whether it has responded.
func (s *session) claim(w http.ResponseWriter, r *http.Request, c *call) (responded bool) {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxRequestBytes))
	if err != nil {
		reject(w, http.StatusBadRequest, "cannot read the request body: "+err.Error())
		return true
	}
	route, _ := cutRoute(r.URL.Path)
	url := s.origin(route) + strings.TrimPrefix(r.URL.RequestURI(), "/via/"+route)
	c.request = llm.NewCall(url, body)
	c.slot = s.log.ClaimCall(r.Method, url, r.Header.Get("Content-Type"), body)
	resp, ok := s.log.Replay(c.slot, c.request)
	if !ok {
		r.Body = io.NopCloser(bytes.NewReader(body))
		if !sigv4.Signed(r.Header) { // a signature may cover the header
			r.Header.Set("Accept-Encoding", "identity") // the next run may accept other codings
		}
		c.credentials = r.Header
		return false
	}
	s.mu.Lock()
	s.replayed++
	s.mu.Unlock()
	maps.Copy(w.Header(), resp.Header)
	w.Header().Set("Content-Length", strconv.Itoa(len(resp.Body)))
	w.Header().Set("Idempotent-Replayed", "true")
	w.WriteHeader(resp.Status)
	if _, err := w.Write(resp.Body); err != nil {
		s.release(c)
	}
	return true
}

// keep puts a successful response into the call's slot, and otherwise releases the slot.
func (s *session) keep(c *call, rec *recorder) {
	if resp, ok := s.keepable(c, rec); !ok {
		s.release(c)
	} else if err := s.log.Put(c.slot, resp); err != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.keepError = err.Error()
	}
}

func (s *session) keepable(c *call, rec *recorder) (resp replay.Response, ok bool) {
	if !rec.keep || !rec.complete() {
		return resp, false
	}
	resp = replay.Response{Status: rec.status, Header: replay.KeptHeader(rec.Header()), Body: rec.body}
	// A URL that the node has rewritten leads to this run's listener.
	maps.DeleteFunc(resp.Header, func(_ string, values []string) bool { return strings.Contains(strings.Join(values, ""), s.Secret) })
	return resp, resp.Successful(c.request)
}

func (s *session) release(c *call) {
	if c.keep {
		s.log.Release(c.slot)
	}
}

// recorder notes how a response ends, and copies its body if keep is set.
type recorder struct {
	http.ResponseWriter
	keep    bool
	status  int
	body    []byte
	aborted bool
	onError func() // if set, it runs before the client gets an error status
}

func (r *recorder) complete() bool { return r.status != 0 && !r.aborted }

// Unwrap is for http.ResponseController.
func (r *recorder) Unwrap() http.ResponseWriter { return r.ResponseWriter }

func (r *recorder) WriteHeader(status int) {
	if status >= http.StatusOK || status == http.StatusSwitchingProtocols {
		r.status = status
	}
	if status >= http.StatusBadRequest && r.onError != nil {
		r.onError()
	}
	r.ResponseWriter.WriteHeader(status)
}

func (r *recorder) Write(b []byte) (int, error) {
	if r.keep = r.keep && len(r.body)+len(b) <= replay.MaxBodyBytes; r.keep {
		r.body = append(r.body, b...)
	}
	return r.ResponseWriter.Write(b)
}

// SetWriteDeadline is for http.ResponseController. The node aborts a response with a deadline in the past.
func (r *recorder) SetWriteDeadline(t time.Time) error {
	r.aborted = r.aborted || !t.IsZero() && t.Before(time.Now())
	return http.NewResponseController(r.ResponseWriter).SetWriteDeadline(t)
}
