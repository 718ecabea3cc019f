package dispatch

import (
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Load is the backlog information that the node sends to a target in request headers.
type Load struct {
	TotalJobs       int64   // unfinished jobs on this node
	QueueDepth      int64   // those of TotalJobs that wait in a queue
	FlowRate        float64 // current requests per second to the target
	ActiveQueues    int     // tenants with work for the target
	UpstreamBacklog int     // unfinished jobs for the target
}

// Identity identifies an attempt to the target, which can use it to recognize a retry. A webhook delivery sets only NodeID.
type Identity struct {
	NodeID  string
	JobID   string
	Attempt int    // from 1
	KeyHash string // of the idempotency key, as job.Key.WireHash
}

// Headers returns the identity and load headers, each under both prefixes. It omits the fields of id that are not set.
func Headers(id Identity, l Load) []job.Header {
	fields := 12
	if id.JobID != "" {
		fields = 18
	}
	h := make([]job.Header, 0, fields)
	add := func(preferred, alias, value string) {
		h = append(h, job.Header{Name: preferred, Value: value}, job.Header{Name: alias, Value: value})
	}
	n := formatNumbers(l, id.Attempt)
	add("X-Aqueduct-Total-Jobs", "X-Aquifer-Total-Jobs", n[0])
	add("X-Aqueduct-Queue-Depth", "X-Aquifer-Queue-Depth", n[1])
	add("X-Aqueduct-Flow-Rate", "X-Aquifer-Flow-Rate", n[2])
	add("X-Aqueduct-Active-Queues", "X-Aquifer-Active-Queues", n[3])
	add("X-Aqueduct-Upstream-Backlog", "X-Aquifer-Upstream-Backlog", n[4])
	if id.NodeID != "" {
		add("X-Aqueduct-Node-Id", "X-Aquifer-Node-Id", id.NodeID)
	}
	if id.JobID != "" {
		add("X-Aqueduct-Job-Id", "X-Aquifer-Job-Id", id.JobID)
		add("X-Aqueduct-Attempt", "X-Aquifer-Attempt", n[5])
	}
	if id.KeyHash != "" {
		add("X-Aqueduct-Idempotency-Key-Hash", "X-Aquifer-Idempotency-Key-Hash", id.KeyHash)
	}
	return h
}

// formatNumbers formats the fields of l, in order, and then attempt. The results are slices of one string, to save
// allocations.
func formatNumbers(l Load, attempt int) (n [6]string) {
	b := make([]byte, 0, 96) // stays on the stack
	var ends [len(n)]int
	b = strconv.AppendInt(b, l.TotalJobs, 10)
	ends[0] = len(b)
	b = strconv.AppendInt(b, l.QueueDepth, 10)
	ends[1] = len(b)
	b = strconv.AppendFloat(b, l.FlowRate, 'f', 2, 64)
	ends[2] = len(b)
	b = strconv.AppendInt(b, int64(l.ActiveQueues), 10)
	ends[3] = len(b)
	b = strconv.AppendInt(b, int64(l.UpstreamBacklog), 10)
	ends[4] = len(b)
	b = strconv.AppendInt(b, int64(attempt), 10)
	ends[5] = len(b)
	all, start := string(b), 0
	for i, end := range ends {
		n[i], start = all[start:end], end
	}
	return n
}

const (
	// orcaHeader asks the target to report its load in the Open Request Cost Aggregation (ORCA) format. The name is sent in
	// lower case.
	orcaHeader = "endpoint-load-metrics-format"
	userAgent  = "User-Agent"
	agentName  = "aquifer"
)

// fields holds the headers of a request: the client's, and the node's extra headers, which take precedence.
type fields struct {
	headers, extra []job.Header
	verbatim       bool // add no default headers
}

// each yields the client's headers as spelled, and then the node's. It skips hop-by-hop headers and those that the node's
// headers replace.
func (f fields) each(yield func(name, value string) bool) {
	named := connectionOptions(f.headers)
	asksLoad, hasAgent := f.verbatim, f.verbatim
	for _, x := range f.headers {
		private := slices.ContainsFunc(named, func(option string) bool { return equalFold(option, x.Name) })
		hopByHop := private || egress.OfConnection(x.Name)
		if hopByHop || has(f.extra, x.Name) {
			continue
		}
		asksLoad = asksLoad || equalFold(x.Name, orcaHeader)
		hasAgent = hasAgent || equalFold(x.Name, userAgent)
		if !yield(x.Name, x.Value) {
			return
		}
	}
	for _, x := range f.extra {
		if !yield(x.Name, x.Value) {
			return
		}
	}
	if !asksLoad && !yield(orcaHeader, "text") {
		return
	}
	if !hasAgent {
		yield(userAgent, agentName)
	}
}

// connectionOptions returns the header names that a Connection header marks as hop-by-hop.
func connectionOptions(headers []job.Header) []string {
	var names []string
	for _, x := range headers {
		if equalFold(x.Name, "Connection") {
			for option := range strings.SplitSeq(x.Value, ",") {
				names = append(names, strings.Trim(option, " \t"))
			}
		}
	}
	return names
}

func has(headers []job.Header, name string) bool {
	return slices.ContainsFunc(headers, func(h job.Header) bool { return equalFold(h.Name, name) })
}

// equalFold compares header names case-insensitively. It checks the length first because most names differ in length.
func equalFold(a, b string) bool { return len(a) == len(b) && strings.EqualFold(a, b) }

// FinalURLHeader is added to a response that came after a redirect. As a header, the URL reaches every reader of the result.
// Stored results hold it.
const FinalURLHeader = "X-Aqueduct-Final-Url"

func addFinalURL(resp *http.Response) {
	const maxBytes = 2 << 10 // a result drops its largest headers first
	if r := resp.Request; r != nil && r.Response != nil {
		url, _ := job.Cut([]byte(job.RedactURL(r.URL.String())), maxBytes)
		resp.Header.Set(FinalURLHeader, string(url))
	}
}
