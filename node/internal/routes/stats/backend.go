package stats

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/models/promptcache"
)

// Health says whether a backend takes calls, or why it is unhealthy. The values appear in GET /routes.
type Health string

// The values of Health.
const (
	Healthy    Health = "healthy"
	Unknown    Health = "unknown" // it takes calls, but has not responded yet
	Overloaded Health = "overloaded"
	Down       Health = "down"
	Hung       Health = "hung"
	BadKey     Health = "bad_key"
	NoCredit   Health = "no_credit"
	Refusing   Health = "refusing"
	Failing    Health = "failing"
	Slow       Health = "slow"
)

// Works reports whether a backend in this state can still serve calls.
func (h Health) Works() bool { return h == Healthy || h == Unknown || h == Overloaded || h == Slow }

// Backend is the state of a member of a route's pool.
type Backend struct {
	Name, URL  string
	Region     string // set in place of URL if the backend is another region
	Health     Health
	Paused     bool
	SpillAfter time.Duration
	Quotas     []BackendQuota

	Models []string // sorted; empty if they are not known
	// PrivateModels is set if Models was fetched with a client's API key, so that it may name that client's fine-tuned models.
	PrivateModels bool

	InFlight      int
	MaxConcurrent int    // 0 means no limit
	AutoReason    string // explains MaxConcurrent if the node finds it itself
	Calls         int64  // the attempts that got a status below 400
	PromptCache   promptcache.View

	TotalConcurrent int // the fixed limit for all nodes together, or 0
	RecentFailures  int // as in apiwire.PoolMember
}

// BackendQuota is a limit that a backend reports for an API key and model.
type BackendQuota struct {
	Key, Model string // as in Counts; Key is "" for the backend's own API key
	pace.QuotaView
}
