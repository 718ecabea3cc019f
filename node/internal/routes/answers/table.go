package answers

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
	"github.com/aquifer-fleet/aquifer/internal/ratelog"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// memoryPerAnswer covers a running request with its connections. It divides the node's memory limit, or else unlimitedMemory.
	memoryPerAnswer, unlimitedMemory = 256 << 10, 4 << 30
	// minBytes lets a node without a temporary file keep the answers that stay in memory.
	minBytes = 64 << 20
	// visitorDivisor gives a visitor's part of the node's limits. A whole office may have one address.
	visitorDivisor = 4
)

// Config configures a Table.
type Config struct {
	// Region and Member name the node. Members of two regions may have the same ID.
	Region, Member string
	Clients        *relay.Clients
	// MemoryLimit is that of the node, or 0 for none. MaxBytes limits the bodies of all answers.
	MemoryLimit, MaxBytes int64
	// DiskStalled reports whether a write to the temporary file might block.
	DiskStalled func() bool
	Logger      *slog.Logger
	// Registerer registers the metrics. It may be nil.
	Registerer prometheus.Registerer
}

// Table holds the answers of a node. It is safe for concurrent use.
type Table struct {
	cfg      Config
	limit    usage
	warnings ratelog.Limiter

	mu        sync.Mutex // guards what follows, and the marked fields of the answers
	holdTime  time.Duration
	byID      map[string]*Answer
	referred  referrals
	total     usage
	byVisitor map[string]usage
	resumed   map[string]int64 // by route
	lost      map[string]int64 // likewise
}

// usage is a number of answers, and the bytes that they keep.
type usage struct{ answers, bytes int64 }

// NewTable returns an empty Table.
func NewTable(c Config) *Table {
	t := &Table{
		cfg: c, holdTime: holdTime,
		byID: map[string]*Answer{}, byVisitor: map[string]usage{}, resumed: map[string]int64{}, lost: map[string]int64{},
	}
	t.limit = usage{cmp.Or(c.MemoryLimit, unlimitedMemory) / memoryPerAnswer, max(c.MaxBytes, minBytes)}
	promauto.With(c.Registerer).NewGaugeFunc(prometheus.GaugeOpts{
		Name: "aquifer_answers_kept", Help: "Answers that pages can resume at this node.",
	}, func() float64 {
		t.mu.Lock()
		defer t.mu.Unlock()
		return float64(t.total.answers)
	})
	return t
}

// Request describes a marked request. A repeat has an equal Request.
type Request struct {
	ID, Route, Visitor string
	// Path is escaped, as the client has sent it.
	Path string
	// Fingerprint is zero for an upload, whose body the node has not read.
	Fingerprint routing.Fingerprint
}

// RequestOf describes a web request. It returns false unless a page has marked the request, and its response can be
// resumed.
func RequestOf(r *http.Request, q *job.Request, isUpload bool) (_ Request, resumable bool) {
	id, visitor, marked := MarkOf(r.Header)
	if !marked || r.Method != http.MethodGet && r.Method != http.MethodPost || httpcopy.IsWebSocket(r.Header) {
		return Request{}, false
	}
	if _, rewritten := modelapi.LinksOf(r); rewritten { // the offsets would not be those of the backend's bytes
		return Request{}, false
	}
	path := strings.TrimPrefix(r.URL.EscapedPath(), routing.Prefix+q.Route)
	request := Request{ID: id, Route: q.Route, Visitor: visitor, Path: path}
	if !isUpload {
		request.Fingerprint = routing.FingerprintOf(q)
	}
	return request, true
}

// Begin returns the answer to a request whose client's context is ctx. repeat is set if an earlier request has begun it. Otherwise the
// caller must run the request under Answer.Context, and then call Answer.End. Begin returns nil if the request cannot be resumed.
func (t *Table) Begin(ctx context.Context, q Request) (_ *Answer, repeat bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if first := t.byID[q.ID]; first != nil {
		if first.request != q || q.Fingerprint == (routing.Fingerprint{}) {
			return nil, false
		}
		first.interrupted = true
		return first, true
	}
	if !t.charge(q, usage{answers: 1}) {
		return nil, false
	}
	a := &Answer{table: t, request: q, arrived: time.Now(), secretHash: q.ID, decided: make(chan struct{})}
	a.ctx, a.cancel = context.WithCancel(context.WithoutCancel(ctx)) //nolint:fatcontext,nolintlint // derived once; only the older linter reports it
	t.byID[q.ID] = a
	return a, false
}

// charge adds to the usage of a request's visitor, unless that would exceed a limit. The caller holds t.mu.
func (t *Table) charge(q Request, more usage) bool {
	own := t.byVisitor[q.Visitor]
	own = usage{own.answers + more.answers, own.bytes + more.bytes}
	total := usage{t.total.answers + more.answers, t.total.bytes + more.bytes}
	if max(total.answers, visitorDivisor*own.answers) > t.limit.answers || max(total.bytes, visitorDivisor*own.bytes) > t.limit.bytes {
		if _, ok := t.warnings.Allow(time.Minute); ok {
			t.cfg.Logger.Warn("an answer cannot be resumed, because the node or its visitor keeps too much", "route", q.Route,
				"answers", total.answers, "bytes", total.bytes, "visitor_answers", own.answers, "visitor_bytes", own.bytes)
		}
		return false
	}
	t.total, t.byVisitor[q.Visitor] = total, own
	if own.answers == 0 {
		delete(t.byVisitor, q.Visitor)
	}
	return true
}

// Counts returns how many answers of a route were resumed and lost since the node started.
func (t *Table) Counts(route string) (resumed, lost int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.resumed[route], t.lost[route]
}

// Node returns this node's value of NodeHeader.
func (t *Table) Node() string { return t.TagOf(t.cfg.Member) }

// TagOf is Node for any member of the cluster.
func (t *Table) TagOf(member string) string { return Hash(t.cfg.Region + "\x00" + member)[:tagDigits] }

// Delete ends the answers of deleted web requests.
func (t *Table) Delete(jobs map[job.ID]bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, a := range t.byID {
		if jobs[a.jobID] {
			a.abort()
		}
	}
}

// Close ends all answers.
func (t *Table) Close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, a := range t.byID {
		a.abort()
	}
}
