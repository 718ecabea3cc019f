package via

import (
	"bytes"
	"net/http"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/classify"
	"github.com/aquifer-fleet/aquifer/node/worker"
)

// minRejectionLife is the least time for which the target is expected to repeat a rejection.
const minRejectionLife = 5 * time.Second

// rejection is a throttled response, which a client gets if the node gives up. It is immutable.
type rejection struct {
	status int
	header http.Header
	body   []byte
	// until is the end of the wait that the response states. It equals at if the response states none.
	at, until time.Time
	// aboutRate and hasQuotas report whether the message and the headers are those of a rate limit.
	aboutRate, hasQuotas bool
}

// rejectionOf returns the rejection that an attempt got, or nil if it got none that the node will retry.
func rejectionOf(a worker.Answer, now time.Time) *rejection {
	if a.RetryAt.IsZero() || a.Class != "" || a.Truncated {
		return nil
	}
	r := &rejection{
		status: a.Status, header: a.Header, body: bytes.Clone(a.Body), at: now, until: now,
		aboutRate: classify.AboutRate(a.Header, a.Body), hasQuotas: len(classify.Quotas(a.Header, now)) > 0,
	}
	if classify.Response(a.Status, a.Header, a.Body, now).Wait.OK {
		r.until = a.RetryAt
	}
	return r
}

// current reports whether the target would probably repeat the rejection now. r may be nil.
func (r *rejection) current(now time.Time) bool {
	return r != nil && (now.Before(r.until) || now.Sub(r.at) < minRejectionLife)
}

// response returns the rejection for a client. Its Retry-After counts from now.
func (r *rejection) response(now time.Time) *Response {
	header := r.header
	if age := int(now.Sub(r.at).Seconds()); age > 0 {
		header = header.Clone()
		for name, perSecond := range map[string]int{"Retry-After": 1, "Retry-After-Ms": 1000} {
			if n, err := strconv.Atoi(header.Get(name)); err == nil {
				header.Set(name, strconv.Itoa(max(n-age*perSecond, perSecond)))
			}
		}
	}
	return &Response{Status: r.status, Header: header, Body: r.body, rejected: true}
}
