package cluster

import (
	"net/http"
	"net/http/httptrace"
	"sync/atomic"
)

// Redial wraps a transport so that it resends a request that reached the wrong node. That happens when a connection was opened
// while a member's name still resolved to its old IP address, which another node has taken. The wrong node rejects the request and
// closes the connection, so Redial works through the pooled connections until it has tried a new one.
func Redial(next http.RoundTripper) http.RoundTripper { return redialer{next} }

type redialer struct{ next http.RoundTripper }

func (d redialer) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := d.next.RoundTrip(r)
	for again := true; again && err == nil && isWrongNode(resp); {
		_ = resp.Body.Close()
		var reused atomic.Bool
		retry := r.WithContext(httptrace.WithClientTrace(r.Context(), &httptrace.ClientTrace{
			GotConn: func(c httptrace.GotConnInfo) { reused.Store(c.Reused) },
		}))
		if r.GetBody != nil {
			if retry.Body, err = r.GetBody(); err != nil {
				return nil, err
			}
		}
		resp, err = d.next.RoundTrip(retry)
		again = err == nil && reused.Load() && resp.Close // a connection that stays open would be tried for ever
	}
	return resp, err
}

// isWrongNode reports whether a node has rejected a request because it is addressed to another node.
func isWrongNode(resp *http.Response) bool {
	return (&peerResponse{Response: resp}).rejection(http.StatusUnauthorized, refusedHeader) == notForUs
}
