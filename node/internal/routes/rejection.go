package routes

import (
	"bytes"
	"net/http"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/ratelimit"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
	"github.com/aquifer-fleet/aquifer/node/internal/worker"
)

// rejection is a throttled response, which a client gets if the node gives up. It is immutable.
type rejection struct {
	status int
	header http.Header
	body   []byte
	at     time.Time
	// aboutRate and hasLimits report whether the message and the headers are those of a rate limit.
	aboutRate, hasLimits bool
}

// rejectionOf returns the rejection that an attempt got, or nil if it got none that the node will retry.
func rejectionOf(a worker.Answer, now time.Time) *rejection {
	complete := a.Class == "" && !a.Truncated
	if a.RetryAt.IsZero() || !complete {
		return nil
	}
	// A 529 that states no wait is an outage, from which a program may want to fall back to another model.
	outage := a.Status >= http.StatusInternalServerError && !ratelimit.RetryAfter(a.Header, now).OK
	queueFull := ratelimit.Response(a.Status, a.Header, a.Body, now).QueueFull
	aboutRate := queueFull || !outage && ratelimit.AboutRate(a.Header, a.Body)
	return &rejection{
		status: a.Status, header: a.Header, body: bytes.Clone(a.Body), at: now,
		aboutRate: aboutRate, hasLimits: len(ratelimit.Quotas(a.Header, now)) > 0,
	}
}

// response returns the rejection for a client. Its Retry-After counts from now.
func (r *rejection) response(now time.Time) *relay.Response {
	header := r.header
	if age := int(now.Sub(r.at).Seconds()); age > 0 {
		header = header.Clone()
		for name, perSecond := range map[string]int{"Retry-After": 1, "Retry-After-Ms": 1000} {
			if n, err := strconv.Atoi(header.Get(name)); err == nil {
				header.Set(name, strconv.Itoa(max(n-age*perSecond, perSecond)))
			}
		}
	}
	return &relay.Response{Status: r.status, Header: header, Body: r.body}
}
