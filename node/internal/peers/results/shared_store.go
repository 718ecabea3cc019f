package results

import (
	"cmp"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Config configures a Region. A zero duration or an empty prefix selects the default.
type Config struct {
	// Target is the Valkey server that the nodes share.
	Target link.Target
	// Node is the tag in the IDs of this node's jobs.
	Node job.NodeTag
	// Instance distinguishes nodes that have the same tag, such as two processes on one host. It should survive a restart, so that
	// a node can take over the claims of its previous process at once.
	Instance string
	// Timeout is the longest that a job submission or a result lookup waits for a Valkey command, except in
	// ClaimOrFail. The default is 25 ms.
	Timeout time.Duration
	// AddRoundTrips extends Timeout by three measured round trips to Valkey.
	AddRoundTrips bool
	// TTL is how long the key and result of a finished job are retained. The default is 2 h. An unfinished job keeps its key.
	TTL time.Duration
	// Claims enables deduplication of idempotency keys across nodes.
	Claims bool
	// Clustered is true if the node can also ask its peers for a key. ClaimOrFail then reports every failure.
	Clustered bool
	// Prefix is the prefix of the Valkey keys for idempotency entries. Empty means "aqueduct:idempotency:".
	Prefix string
	// Results enables storing job results in Valkey.
	Results bool
	// ResultPrefix is the prefix of the Valkey keys for results. Empty means "aqueduct:result:".
	ResultPrefix string
	// MaxBytes limits the stored response body. 0 stores no body.
	MaxBytes int
	Logger   *slog.Logger
	// Registerer registers the metrics. It may be nil.
	Registerer prometheus.Registerer
}

const (
	defaultTimeout      = 25 * time.Millisecond
	defaultTTL          = 2 * time.Hour
	defaultPrefix       = "aqueduct:idempotency:"
	defaultResultPrefix = "aqueduct:result:"
	// recordTimeout limits one batch of background writes.
	recordTimeout = 2 * time.Second
)

// Region is a client of the shared idempotency store. It is safe for concurrent use.
type Region struct {
	cfg Config
	// foreground is the connection for commands that a client waits for, and background is for all others. Separate connections
	// keep large writes from delaying small lookups.
	foreground, background *link.Link
	abandon                *valkey.Lua
	promoter               promoter
	waiting                *backlog
	needsResync            atomic.Bool // a record was dropped and Lost has not reported it yet
	needsConnect           atomic.Bool // a check has failed, so the foreground connection may be lost too
	marker                 marker
	losses                 atomic.Int64
	health                 health
	metrics                *metrics
}

// New returns a Region that is not connected yet. It returns an error if c.Target is invalid.
func New(c Config) (*Region, error) {
	c.Timeout = cmp.Or(c.Timeout, defaultTimeout)
	c.TTL = cmp.Or(c.TTL, defaultTTL)
	c.Prefix = cmp.Or(c.Prefix, defaultPrefix)
	c.ResultPrefix = cmp.Or(c.ResultPrefix, defaultResultPrefix)
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	foreground, err1 := link.New(link.Config{Target: c.Target, Timeout: c.Timeout, AddRoundTrips: c.AddRoundTrips, Logger: c.Logger})
	background, err2 := link.New(link.Config{Target: c.Target, Timeout: recordTimeout, Logger: c.Logger})
	if err := errors.Join(err1, err2); err != nil {
		return nil, err1
	}
	waiting := newBacklog(maxClaims, maxResults)
	return &Region{
		cfg: c, foreground: foreground, background: background, waiting: waiting, metrics: newMetrics(c.Registerer, waiting),
		marker: newMarker(c.Prefix), abandon: valkey.NewLuaScriptRetryable(abandonScript),
	}, nil
}

// Close closes the connections. The Region must not be used afterwards.
func (r *Region) Close() {
	if r != nil {
		r.foreground.Close()
		r.background.Close()
	}
}
