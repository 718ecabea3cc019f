package fleetjobs

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json/v2"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Reply is another node's response to a request about one job. A client gets it unchanged, because that node may run a
// later release.
type Reply struct {
	Status int
	Header http.Header
	Body   []byte
	// Sent is set if a Relay has already passed the response to its client. The Reply then has only Status.
	Sent bool

	cut bool // the body broke off
}

// PeerError is a Reply that rejects a request. It wraps the corresponding fault.
type PeerError struct {
	Reply *Reply
	fault *fault.Error
}

// Error implements error.
func (e *PeerError) Error() string { return e.fault.Error() }

// Unwrap returns the fault.
func (e *PeerError) Unwrap() error { return e.fault }

// errorBody is the part of an error response that every node sends.
type errorBody struct {
	Error string `json:"error"`
}

// err returns a *PeerError unless the peer has served the request. r may be nil.
func (r *Reply) err() error {
	switch {
	case r == nil:
		return nil
	case r.cut:
		return unreadable()
	case r.Status < http.StatusMultipleChoices:
		return nil
	}
	var body errorBody
	_ = json.Unmarshal(r.Body, &body) // a gateway's response has no message
	return &PeerError{Reply: r, fault: fault.New(kindOfStatus(r.Status), "%s", body.Error)}
}

func kindOfStatus(status int) fault.Kind {
	switch status {
	case http.StatusBadRequest, http.StatusForbidden:
		return fault.Invalid
	case http.StatusRequestEntityTooLarge:
		return fault.TooLarge
	case http.StatusNotFound:
		return fault.NotFound
	case http.StatusConflict:
		return fault.Conflict
	case http.StatusUnprocessableEntity:
		return fault.Mismatch
	case http.StatusTooManyRequests:
		return fault.Overloaded
	case http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return fault.Unavailable
	}
	return fault.Internal
}

// retryLater returns a Reply with a JSON body and none of the peer's headers but its Retry-After.
func retryLater(status int, from http.Header, body []byte) *Reply {
	header := http.Header{"Content-Type": {"application/json"}, "Retry-After": {cmp.Or(from.Get("Retry-After"), "1")}}
	return &Reply{Status: status, Header: header, Body: body}
}

// briefError returns a *PeerError whose response has only a message.
func briefError(status int, from http.Header, message string) error {
	body, _ := json.Marshal(errorBody{message}) // the message was decoded from JSON, or is a constant
	return retryLater(status, from, append(body, '\n')).err()
}

// unreadable returns the error for a response that was cut off, or came from a gateway.
func unreadable() error {
	return briefError(http.StatusBadGateway, nil, "the response of a node that may hold the job is unreadable")
}

// peerRequest is the Relay of a request that this node makes about one job. It keeps the responses in memory.
type peerRequest struct {
	cfg *Config
	id  job.ID
	r   *http.Request
}

// jobCall describes a POST to the node that has a job.
type jobCall struct {
	id     job.ID
	path   string // may have a query string
	header http.Header
	body   []byte
}

func jobPath(id job.ID, rest string) string { return "/jobs/" + id.String() + rest }

func (s *Service) newPeerRequest(ctx context.Context, method string, c jobCall) peerRequest {
	r, _ := http.NewRequestWithContext(ctx, method, c.path, bytes.NewReader(c.body)) // the path is valid
	if c.header != nil {
		r.Header = c.header
	}
	return peerRequest{cfg: &s.cfg, id: c.id, r: r}
}

// ToMembers implements Relay.
func (q peerRequest) ToMembers() *Reply {
	w := &replyWriter{Reply{Header: make(http.Header)}}
	w.Status = q.cfg.Cluster.ToHolder(w, q.r, q.id)
	if w.Status == 0 {
		return nil
	}
	return &w.Reply
}

// HoldMembers implements Relay.
func (q peerRequest) HoldMembers() *Reply { return q.ToMembers() }

// ToRegions implements Relay.
func (q peerRequest) ToRegions() (*Reply, error) {
	remote, err := q.cfg.Regions.Lookup(q.r)
	if remote == nil {
		return nil, err
	}
	w := &replyWriter{Reply{Header: make(http.Header)}}
	w.Status = remote.Relay(w)
	return &w.Reply, nil
}

// replyWriter collects a peer's response from packages cluster and redirect, which return its status.
type replyWriter struct{ Reply }

func (w *replyWriter) Header() http.Header { return w.Reply.Header }
func (w *replyWriter) WriteHeader(int)     {}

func (w *replyWriter) Write(p []byte) (int, error) {
	w.Body = append(w.Body, p...)
	return len(p), nil
}

// SetWriteDeadline notices that the response is aborted, which a deadline in the past does.
func (w *replyWriter) SetWriteDeadline(t time.Time) error {
	if !t.IsZero() && t.Before(time.Now()) {
		w.cut = true
	}
	return nil
}
