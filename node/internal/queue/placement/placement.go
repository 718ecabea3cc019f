// Package placement describes a route's call to the pool that chooses its backend.
//
// The backends of a route may differ in their models, quotas and prices, so a free slot in the pool may be of no use to a call. The
// queue therefore reserves a backend as it issues the call's permit, and a call that no backend can start stays in the fair queue.
package placement

import (
	"context"
	"crypto/sha256"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/kinds"
	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
	"github.com/aquifer-fleet/aquifer/internal/provider/ratelimit"
	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/congestion"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/quota"
	"github.com/aquifer-fleet/aquifer/node/internal/models/issuers"
	"github.com/aquifer-fleet/aquifer/node/internal/models/promptcache"
	"github.com/aquifer-fleet/aquifer/node/internal/models/refusals"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Pools is the pool registry, as the queue uses it. The queue's lock is held, so its methods must not call the queue.
type Pools interface {
	// Reserve is quota.Pooled.Reserve for a call. It returns nil if no backend can start the call.
	Reserve(c *Call, overtakes bool) (_ Reservation, recheck time.Duration)
	// CanStart reports whether Reserve would succeed.
	CanStart(c *Call) bool
	// DrainTime is quota.Pooled.DrainTime for a call.
	DrainTime(c *Call, d quota.Demand, ahead float64) time.Duration
	// Bottleneck is quota.Pooled.Bottleneck for a call. It reads only the fields that never change.
	Bottleneck(c *Call, total quota.Demand) quota.Bottleneck
	// HasRoom reports whether a plain call of c's kind has no reason to wait for a slot.
	HasRoom(c *Call) bool
	// Binding identifies the only backend that a plain call may use now, as on a sticky route, or is 0.
	Binding(c *Call) uint64
	// ReadCache asks a server outside of any pool about its prompt cache, with the credentials in a call's headers. The queue calls it
	// without its lock.
	ReadCache(ctx context.Context, url string, headers []job.Header) modelapi.Cache
	// ReportLoad reads the load of such a server until report has returned 0. The queue calls it without its lock.
	ReportLoad(ctx context.Context, url string, headers []job.Header, report LoadReport)
	// Ping sends the pings of such a server, for as long as one is due. The queue calls it without its lock.
	Ping(ctx context.Context, target string, first congestion.Ping, limit LockedLimit)
}

// LoadReport calls adaptive.Limit.Report under the limit's lock.
type LoadReport func(modelapi.Load) (next time.Duration)

// A Reservation holds a slot of a backend, and a part of its quota.
type Reservation interface {
	// Cancel frees both. It must be called without the queue's lock.
	Cancel()
}

// Call is a route's call to a pool. It implements quota.Pooled. The queue's lock guards it while the call waits, and the holder of
// the call's permit owns it afterwards.
type Call struct {
	ID    job.ID
	Pool  string
	Model string // "" if the call names none
	Plain bool   // job.Call.Plain
	Web   bool   // job.Request.Web
	// AtPort and Browser are those of job.Call.
	AtPort, Browser bool
	// StickyRoute is the call's route if job.Call.Sticky is set. StickyCookie is that of job.Call.
	StickyRoute, StickyCookie string
	// Slotless is set for job.SlotlessClass.
	Slotless bool
	Subject  uint32 // job.Call.Subject
	// AtLimit is nil unless the call is a waiting client's plain call that needs a slot.
	AtLimit *congestion.Call
	// Kind is such a call's kind at the whole pool. Only its IDs may be read without the queue's lock.
	Kind *kinds.Kind
	// Kept is set before Pools.HasRoom.
	Kept KeptSlot
	// Endpoint is the modelapi.Endpoint of the call's path.
	Endpoint string
	// Size is the refusals.Call.Size of a call that asks a model for output, and 0 for any other.
	Size float64
	// LimitKey is the hash of the client's API key and the model. It selects the call's quota at each backend.
	LimitKey job.Tenant
	Affinity uint64      // job.Call.Affinity
	Object   issuers.Key // job.Call.Object
	Arrived  time.Time
	StartBy  time.Time // job.Call.StartBy; zero if no client waits
	User     string
	Priority job.Priority
	Cost     float64 // job.Request.Cost
	// MayCross is set if the call may go to another region: it has not come from one, and its own route lists the pool's members.
	MayCross bool
	// Repeatable is set if the call may run twice: its method is safe, it only asks a model for output, or it is a job that is retried
	// after any failure.
	Repeatable bool
	// Crossed and Spilled are those of job.Call.
	Crossed, Spilled bool
	History
	// Prompt is nil unless the call is one to a model.
	Prompt *promptcache.Call

	// Demand and Stalled are those of the latest Reserve.
	Demand  quota.Demand
	Stalled bool
	// Hold is positive if the latest Reserve has held the call, for the prompt cache or because it cannot use the backends that have
	// room. Other calls may pass it for that long.
	Hold time.Duration
	// Outage is set if the latest Reserve that failed has found only backends that are paused or down.
	Outage waitreason.Reason

	pools    Pools
	reserved Reservation
}

// NamesState reports whether the call names something that only one backend or account has, such as a file or a reasoning item. Its
// refusal then says nothing about the backend's other calls.
func (c *Call) NamesState() bool { return c.Object.NamesState() }

// NeedsSlot reports whether the call counts against its member's concurrency limit. It returns true if c is nil.
func (c *Call) NeedsSlot() bool { return c == nil || !c.Slotless && !c.Demand.ExtraSlot }

// History is what a job's earlier attempts say about the choice of a member.
type History struct {
	Attempts int
	// Avoid is the member of the latest attempt.
	Avoid string
	// Suspect marks a job that has failed in a way that may be its own fault.
	Suspect bool
	// Moved is set once the call has left a member that had stalled.
	Moved bool
}

// HistoryOf summarizes the attempts of a job.
func HistoryOf(s *job.State) History {
	h := History{Attempts: len(s.Attempts)}
	for _, a := range s.Attempts {
		failed := a.Status >= http.StatusInternalServerError && a.Status != http.StatusServiceUnavailable
		h.Avoid, h.Suspect = a.Member, h.Suspect || a.MaybeExecuted || failed
		h.Moved = h.Moved || a.Error == job.Timeout
	}
	return h
}

// NewCall describes a job that has the given model and job.Request.LimitKey.
func NewCall(pools Pools, s *job.Snapshot, model string, limitKey job.Tenant) *Call {
	r := &s.Job.Request
	c := &Call{
		ID: s.Job.ID, Pool: r.PoolID, Model: model, LimitKey: limitKey, Arrived: s.Job.ID.Time(), User: r.UserID, Priority: r.Priority,
		MayCross: MayCross(r), Plain: r.Call.IsPlain(), Web: r.Web, History: HistoryOf(&s.State), pools: pools, Cost: r.Cost,
	}
	if !c.Plain {
		c.Endpoint = modelapi.Endpoint(r.URL)
	}
	c.Demand.Amounts[ratelimit.Requests] = 1
	if r.Call != nil {
		c.Affinity, c.Object, c.Crossed, c.Spilled = r.Call.Affinity, issuers.Key(r.Call.Object), r.Call.Crossed, r.Call.Spilled
		c.Slotless, c.Subject = r.Call.Class == job.SlotlessClass, r.Call.Subject
		c.AtPort, c.Browser = r.Call.AtPort, r.Call.Browser
		if c.StickyCookie = r.Call.StickyCookie; r.Call.Sticky {
			c.StickyRoute = r.Route
		}
		if r.Call.InputTokens > 0 && llm.RunsModel(r.Method, r.URL, func() bool { return model != "" }) {
			c.Size = r.Call.InputTokens + r.Call.MaxOutputTokens
		}
		if r.Call.StartBy != 0 {
			c.StartBy = time.UnixMilli(r.Call.StartBy)
		}
	}
	changesNothing := r.Method == http.MethodGet || r.Method == http.MethodHead || c.Comparable() && !llm.StartsWork(r.URL)
	c.Repeatable = changesNothing || !r.Relayed
	return c
}

// Comparable reports whether equal backends would respond to the call alike: it runs a model, and names no stored state.
func (c *Call) Comparable() bool { return c.Size > 0 && !c.NamesState() }

// Evidence describes a comparable call to package refusals.
func (c *Call) Evidence() refusals.Call {
	return refusals.Call{Model: c.Model, Endpoint: c.Endpoint, User: c.User, Size: c.Size}
}

// MayCross returns the Call.MayCross of a request.
func MayCross(r *job.Request) bool {
	if r.Ordered() { // a region that stops responding could still run it after its successor
		return false
	}
	mustStay := r.Call != nil && (r.Call.Crossed || r.Call.Streamed)
	return r.Route == r.PoolID && !mustStay
}

// WaitKey returns the pace.Price.Key of a call that is bound to a backend, so that it does not delay the calls that can go elsewhere.
func WaitKey(limitKey job.Tenant, backend string) job.Tenant {
	sum := sha256.Sum256(append(limitKey[:], backend...))
	return job.Tenant(sum[:16])
}

// Reserve implements quota.Pooled.
func (c *Call) Reserve(d quota.Demand, p quota.Prospect, overtakes bool) (recheck time.Duration, ok bool) {
	c.Demand, c.Stalled, c.Hold = d, p.Stalled, 0
	c.reserved, recheck = c.pools.Reserve(c, overtakes)
	return recheck, c.reserved != nil
}

// DrainTime implements quota.Pooled.
func (c *Call) DrainTime(d quota.Demand, ahead float64) time.Duration {
	return c.pools.DrainTime(c, d, ahead)
}

// OutageReason implements quota.Pooled.
func (c *Call) OutageReason() waitreason.Reason { return c.Outage }

// Blocked reports whether no backend can start the call now. It returns false if c is nil.
func (c *Call) Blocked() bool { return c != nil && !c.pools.CanStart(c) }

// Bottleneck implements quota.Pooled.
func (c *Call) Bottleneck(total quota.Demand) quota.Bottleneck { return c.pools.Bottleneck(c, total) }

// TakeHold returns Hold and resets it. It returns 0 if c is nil.
func (c *Call) TakeHold() (hold time.Duration) {
	if c != nil {
		hold, c.Hold = c.Hold, 0
	}
	return hold
}

// TakeReservation returns the reservation, which the caller must use or cancel. It returns nil if there is none, or if c is nil.
func (c *Call) TakeReservation() (r Reservation) {
	if c != nil {
		r, c.reserved = c.reserved, nil
	}
	return r
}
