// Package hop carries a route's call to the same route in another region. See docs/operate/regions.md.
//
// The other regions are members of the route's pool (pool/regions.go). A hop is the client's request under Prefix, signed by package
// redirect, with an Envelope in a header. The node that receives it (or the route's owner there) serves it from its own backends. That
// node either declines the call, which proves that no backend has executed it, or responds with redirect.ServedByHeader.
//
// The job stays with the first node, which also keeps the response for resuming and holds the idempotency key. The other region's
// job lasts only as long as the hop's connection.
//
// Each node reports the Load of its routes in its responses to probes and hops.
//
// A region keeps some capacity for its own users, so one that is itself overloaded takes no spilled calls. It never
// passes a call on.
//
// A call keeps its user and its priority. It uses the API keys of the route in the other region. That region rejects it
// if the first region's route has none, because such a route may admit clients without a token. If the other region
// throttles the call, the first tries elsewhere. A call with an order key never hops.
//
// A 503 that is not throttled may have run. The first region then tries elsewhere only if the 503 came within a second
// and a repeat is harmless. A GET and a HEAD are harmless, and so is a completion or embedding that uses no stored
// files or conversations. Calls to /responses and /messages are not, because they can run tools.
package hop

import (
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/web/forwarded"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// Prefix replaces routing.Prefix in the path of a hop.
	Prefix = "/internal" + routing.Prefix
	// DeclinedHeader marks the response to a hop that no backend has executed.
	DeclinedHeader = "X-Aquifer-Hop-Declined"

	envelopeHeader = "X-Aquifer-Hop"
	// host stands for any other region in URLs. The receiver rewrites links to it, and the sender rewrites those to its own address.
	host = "region.invalid"
)

// replayHeaders make net/http resend a request after a broken connection, so a hop carries them in its Envelope.
var replayHeaders = []string{"Idempotency-Key", "X-Idempotency-Key"}

// MemberURL returns the base URL of the pool members that stand for other regions.
func MemberURL(route string) string { return "http://" + host + routing.Prefix + route }

// Envelope is what the first node has determined about a call.
type Envelope struct {
	User     string
	Priority job.Priority
	Affinity uint64 // job.Call.Affinity
	Spilled  bool   // job.Call.Spilled
	// OnlyRegion is set if no other region or backend has the call's model.
	OnlyRegion bool
	// MaxWait is how long the call may wait in the other region.
	MaxWait time.Duration

	replay url.Values // the client's replayHeaders
}

// writeTo adds the envelope to the client's headers.
func (e Envelope) writeTo(h http.Header) {
	fields := url.Values{
		"user":        {e.User},
		"priority":    {e.Priority.String()},
		"affinity":    {strconv.FormatUint(e.Affinity, 10)},
		"spilled":     {strconv.FormatBool(e.Spilled)},
		"max_wait_ms": {strconv.FormatInt(e.MaxWait.Milliseconds(), 10)},
	}
	if e.OnlyRegion {
		fields.Set("only_region", "true")
	}
	for _, name := range replayHeaders {
		fields[name] = h[name]
		delete(h, name)
	}
	h.Set(envelopeHeader, fields.Encode())
}

// Open returns the request to a named route that a hop carries, and its envelope. The error is a fault.
func Open(r *http.Request) (*http.Request, Envelope, error) {
	fields, queryErr := url.ParseQuery(r.Header.Get(envelopeHeader))
	priority, priorityErr := job.ParsePriority("priority", fields.Get("priority"))
	affinity, affinityErr := strconv.ParseUint(fields.Get("affinity"), 10, 64)
	spilled, spilledErr := strconv.ParseBool(fields.Get("spilled"))
	waitMS, waitErr := strconv.ParseUint(fields.Get("max_wait_ms"), 10, 32)
	if err := errors.Join(queryErr, priorityErr, affinityErr, spilledErr, waitErr); err != nil {
		return r, Envelope{}, fault.New(fault.Invalid, "%s is malformed: %.200v", envelopeHeader, err)
	}
	r = r.Clone(r.Context())
	r.URL.Path = strings.Replace(r.URL.Path, Prefix, routing.Prefix, 1)
	r.URL.RawPath = strings.Replace(r.URL.RawPath, Prefix, routing.Prefix, 1)
	return r, Envelope{
		User: fields.Get("user"), Priority: priority, Affinity: affinity, Spilled: spilled, OnlyRegion: fields.Has("only_region"),
		MaxWait: time.Duration(waitMS) * time.Millisecond, replay: fields,
	}, nil
}

// Original returns the hop from which Open has made r.
func Original(r *http.Request) *http.Request {
	r = r.Clone(r.Context())
	r.URL.Path = strings.Replace(r.URL.Path, routing.Prefix, Prefix, 1)
	r.URL.RawPath = strings.Replace(r.URL.RawPath, routing.Prefix, Prefix, 1)
	return r
}

// Apply completes the job that routing.NewRequest has built from the result of Open.
func (e Envelope) Apply(q *job.Request) {
	q.UserID, q.Priority, q.Relayed, q.Attached = e.User, e.Priority, true, true
	q.Call = &job.Call{Crossed: true} // a request for the model list never gets the rest of its Call
	for _, name := range replayHeaders {
		for _, value := range e.replay[name] {
			q.Headers = append(q.Headers, job.Header{Name: name, Value: value})
		}
	}
	slices.SortStableFunc(q.Headers, func(a, b job.Header) int { return strings.Compare(a.Name, b.Name) })
}

// LinkBase returns the client's request for routing.RewriteLinks in the region that serves a hop.
func LinkBase(r *http.Request) *http.Request {
	if forwarded.In(r.Header) { // the call names its public origin
		return &http.Request{Header: r.Header}
	}
	return &http.Request{Host: host}
}
