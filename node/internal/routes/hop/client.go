package hop

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/redirect"
)

// The values of the metric label outcome.
const served, declined, failed, cancelled = "served", "declined", "failed", "cancelled"

// Client sends hops. It is safe for concurrent use.
type Client struct {
	*redirect.Router
	hops *prometheus.CounterVec
}

// NewClient returns a Client. reg may be nil.
func NewClient(router *redirect.Router, reg prometheus.Registerer) *Client {
	return &Client{router, promauto.With(reg).NewCounterVec(prometheus.CounterOpts{
		Name: "aquifer_route_hops_total",
		Help: "Calls of named routes that were sent to another region, by route, region and outcome: served, declined, failed, cancelled.",
	}, []string{"route", "peer_region", "outcome"})}
}

// Declare creates the series of a route and a region, so that the first hop shows as an increase.
func (c *Client) Declare(route, region string) {
	for _, outcome := range []string{served, declined, failed, cancelled} {
		c.hops.WithLabelValues(route, region, outcome)
	}
}

// Call is one hop.
type Call struct {
	Envelope
	Route string
	// To has no URL if no node of the region can serve the route. The hop then fails like a refused connection.
	To redirect.Node
}

// Declined reports whether the response to a hop proves that no backend has executed the call. A node rejects a wrong signature, an
// unknown path and a large body before it reads the hop. An unmarked 5xx comes from a gateway, and proves nothing.
func Declined(status int, h http.Header) bool {
	rejectedUnread := h.Get(redirect.ServedByHeader) == "" && status/100 == 4
	return h.Get(DeclinedHeader) != "" || rejectedUnread
}

// Do is egress.Client.Do for a request whose URL starts with MemberURL.
func (c *Client) Do(ctx context.Context, call *Call, r egress.Request) (*http.Response, error) {
	resp, err := c.exchange(ctx, call, r)
	if err == nil {
		resp.Header.Del(cluster.OwnerHeader) // both name members of another cluster
		resp.Header.Del(cluster.CarrierHeader)
	}
	outcome := served
	switch {
	case err != nil && ctx.Err() != nil:
		outcome = cancelled
	case err != nil:
		outcome = failed
	case Declined(resp.StatusCode, resp.Header):
		outcome = declined
	}
	c.hops.WithLabelValues(call.Route, call.To.Region, outcome).Inc()
	return resp, err
}

func (c *Client) exchange(ctx context.Context, call *Call, r egress.Request) (*http.Response, error) {
	if call.To.URL == "" {
		return nil, &egress.Error{Cause: egress.Refused, Err: fmt.Errorf("region %s is down", call.To.Region)}
	}
	req, bodyHash, err := newRequest(call, &r)
	if err != nil {
		return nil, &egress.Error{Cause: egress.Unsendable, Err: err}
	}
	l := newLifetime(ctx, r.Deadline)
	ctx, stop := r.Sends.Forward(r.Interim.Trace(l.ctx), req.Header)
	resp, sent, err := c.Send(req.WithContext(ctx), call.To, bodyHash)
	stop()
	if err != nil {
		defer l.end()
		return nil, l.failure(call.To.Region, sent, err)
	}
	switch {
	case resp.StatusCode == http.StatusSwitchingProtocols:
		l.detach()
	case resp.ContentLength == 0 || r.Method == http.MethodHead: // the dispatcher recognizes a response without a body by NoBody
		_ = resp.Body.Close()
		resp.Body = http.NoBody
		l.end()
	default:
		resp.Body = &body{resp.Body, l, call.To.Region}
	}
	return resp, nil
}

// isReplayed reports whether net/http resends a request of this method after a broken connection.
func isReplayed(method string) bool {
	return method == http.MethodGet || method == http.MethodHead || method == http.MethodOptions || method == http.MethodTrace
}

// newRequest returns the unsigned request of a hop, and the hash of its body.
func newRequest(call *Call, r *egress.Request) (_ *http.Request, bodyHash [sha256.Size]byte, err error) {
	path, ok := strings.CutPrefix(r.URL, "http://"+host+routing.Prefix)
	if !ok || r.Upload != nil {
		return nil, bodyHash, errors.New("a hop must have the URL of a region and a whole body")
	}
	req, err := http.NewRequest(r.Method, call.To.URL+Prefix+path, http.NoBody) //nolint:noctx // the caller sets it
	if err != nil {
		return nil, bodyHash, errors.New("the method or the URL is invalid") // err quotes the URL, which may have an API key
	}
	content := r.BodyReader
	if content == nil {
		content = io.NewSectionReader(bytes.NewReader(r.Body), 0, int64(len(r.Body)))
	}
	open := func() io.ReadCloser { return io.NopCloser(io.NewSectionReader(content, 0, content.Size())) }
	hash := sha256.New()
	if content.Size() > 0 {
		req.Body, req.ContentLength = open(), content.Size()
		req.GetBody = func() (io.ReadCloser, error) { return open(), nil }
		_, err = io.Copy(hash, open())
	}
	if r.Sends != nil && isReplayed(r.Method) { // net/http does not resend a body that it cannot open again, even an empty one
		req.Body, req.GetBody = open(), nil
	}
	for name, value := range r.Header {
		req.Header.Add(name, value)
	}
	if req.Header["User-Agent"] == nil {
		req.Header.Set("User-Agent", "") // the transport would add its own
	}
	if r.WebSocket {
		httpcopy.SetWebSocket(req.Header)
	}
	call.writeTo(req.Header)
	return req, [sha256.Size]byte(hash.Sum(nil)), err
}
