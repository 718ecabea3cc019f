package api

import (
	"cmp"
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pauses"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/bodymem"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Targets reports the state of targets and applies operator overrides.
type Targets interface {
	// Targets returns the known targets sorted by name, followed by the hosts that only have an override.
	// It selects the names with the lower-case text contains. Unless top is 0, it lists only that many of the largest
	// backlogs among the former.
	Targets(contains string, top int) (_ []apiwire.Target, total int)
	// Target returns the targets of a host, including their tenant queues. host is in the form of job.HostOf.
	Target(host string) []apiwire.Target
	// Limits returns the limits of a target with this node's shares, also if the node has not used the target.
	Limits(target, host string) []apiwire.LimitTotal
	// PauseState returns whether a host is paused, and its requests in flight.
	PauseState(host string) (paused bool, inFlight int)
	// PendingWebhooks counts the webhooks that wait for a host.
	PendingWebhooks(host string) int
	// Pause pauses or resumes dispatch to a host.
	Pause(ctx context.Context, host string, paused bool) error
	// Limit replaces a host's limit override. It also resets the rates of tenants that their own failures had slowed down.
	Limit(ctx context.Context, host string, limits store.Override) error
}

type targetList struct {
	Targets []apiwire.Target `json:"targets"`
	Scope   string           `json:"scope,omitempty"` // of a change
	pauses.Status

	PendingWebhooks int  `json:"pending_webhooks,omitzero"` // before a resume
	OnlyThisNode    bool `json:"only_this_node,omitzero"`   // there are other nodes, which a change does not cover
	// LeftOut names those nodes, and the regions that a change does not cover.
	LeftOut []string `json:"left_out,omitempty"`

	// Summary says what a change has reached, and Warnings what it has left.
	Summary  string           `json:"summary,omitempty"`
	Warnings []client.Warning `json:"warnings,omitempty"`
}

// target serves GET /targets/{host}.
func (h *handler) target(w http.ResponseWriter, r *http.Request) int {
	host, err := hostOf(r)
	if err != nil {
		return h.fail(w, r, err)
	}
	found := h.Targets.Target(host)
	if len(found) == 0 {
		return h.fail(w, r, fault.New(fault.NotFound, "no target has the host %q, or the target has been idle for a long time", host))
	}
	return writeJSON(w, http.StatusOK, targetList{Targets: found})
}

// hostOf returns the host that a request's path names. The path of a URL does not count, because an override covers a whole host.
func hostOf(r *http.Request) (string, error) {
	name := r.PathValue("host")
	if u, ok := apiwire.HTTPURL(name); ok {
		name = u.Host
	}
	return apiwire.TargetHost("the target", name)
}

// applyLimits overrides the limits of the host in the path, and responds with the new state of its targets.
func (h *handler) applyLimits(w http.ResponseWriter, r *http.Request, o store.Override) int {
	host, err := hostOf(r)
	scope, scopeErr := overrideScope(r)
	reach := cmp.Or(scope, fanout.Node)
	if !o.Empty() {
		o.Scope = string(reach)
	}
	if err = cmp.Or(err, scopeErr); err == nil {
		err = h.Targets.Limit(r.Context(), host, o)
	}
	list := targetList{Scope: string(scope), LeftOut: h.Peers.LeftOut(reach)}
	if err == nil && !h.Pauses.Alone() { // only now, so that a host beyond the limit on overrides gets no record
		list.Status, err = h.Pauses.Limit(r.Context(), reach, host, o)
	}
	if err != nil {
		return h.fail(w, r, err)
	}
	list.Targets, list.OnlyThisNode = append([]apiwire.Target{}, h.Targets.Target(host)...), reach == fanout.Node && len(list.LeftOut) > 0
	h.describeLimits(&list, host, reach, o)
	return writeJSON(w, http.StatusOK, list)
}

// limits is the body of PUT /targets/{host}/limits. An absent field is not overridden.
type limits struct {
	RPS           *float64 `json:"rps"`
	MaxConcurrent *int64   `json:"max_concurrent"`
	TTLSeconds    *int64   `json:"ttl_seconds"`
}

// An override has the same bounds as the configuration file. maxTTL is one year in seconds.
const (
	minRate        = 0.001
	maxRate        = 1_000_000_000
	maxConcurrency = 65_536
	maxTTL         = 365 * 24 * 60 * 60
)

// setLimits serves PUT /targets/{host}/limits.
func (h *handler) setLimits(w http.ResponseWriter, r *http.Request) int {
	body := h.buffer()
	defer h.release(body)
	memory := bodymem.Account{Budget: h.Memory}
	defer memory.Close()
	if err := h.readParsed(w, r, body, &memory); err != nil {
		return h.fail(w, r, err)
	}
	l, err := parseLimits(*body)
	if err == nil {
		err = l.check()
	}
	if err != nil {
		return h.fail(w, r, err)
	}
	return h.applyLimits(w, r, l.override(time.Now()))
}

// parseLimits parses the body strictly. If it ignored a misspelled field, the request would clear the current override.
func parseLimits(body []byte) (l limits, err error) {
	var fields map[string]jsontext.Value
	if err := json.Unmarshal(body, &fields); err != nil {
		return l, job.Unreadable(err, expectedLimitType)
	}
	if fields == nil {
		return l, fault.New(fault.Invalid, "invalid json: the body must be an object, got null")
	}
	known := []string{"rps", "max_concurrent", "ttl_seconds"}
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		switch {
		case !slices.Contains(known, name):
			return l, fault.New(fault.Invalid, "a field name must be one of %v, got %q", known, name)
		case fields[name].Kind() == jsontext.KindNull:
			return l, fault.New(fault.Invalid, "%s must be %s or absent, got null", name, expectedLimitType(name))
		}
	}
	if err := json.Unmarshal(body, &l); err != nil {
		return l, job.Unreadable(err, expectedLimitType)
	}
	return l, nil
}

// expectedLimitType describes the JSON type of a field for error messages.
func expectedLimitType(field string) string {
	if field == "rps" {
		return "a number"
	}
	return "an integer of 64 bits"
}

func (l limits) check() error {
	if l.RPS != nil && !(*l.RPS >= minRate && *l.RPS <= maxRate) {
		return fault.New(fault.Invalid, "rps must be from %v to %d, got %v", minRate, maxRate, *l.RPS)
	}
	if l.MaxConcurrent != nil && (*l.MaxConcurrent < 1 || *l.MaxConcurrent > maxConcurrency) {
		return fault.New(fault.Invalid, "max_concurrent must be from 1 to %d, got %d", maxConcurrency, *l.MaxConcurrent)
	}
	if l.TTLSeconds != nil && (*l.TTLSeconds < 1 || *l.TTLSeconds > maxTTL) {
		return fault.New(fault.Invalid, "ttl_seconds must be from 1 to %d, got %d", maxTTL, *l.TTLSeconds)
	}
	if l.TTLSeconds != nil && l.RPS == nil && l.MaxConcurrent == nil {
		return fault.New(fault.Invalid, "ttl_seconds requires rps or max_concurrent")
	}
	return nil
}

// override converts the limits to a store.Override.
func (l limits) override(now time.Time) (o store.Override) {
	if l.RPS != nil {
		o.RPS = *l.RPS
	}
	if l.MaxConcurrent != nil {
		o.MaxConcurrent = int(*l.MaxConcurrent)
	}
	if l.TTLSeconds != nil {
		o.LimitsUntil = now.Add(time.Duration(*l.TTLSeconds) * time.Second).UnixMilli()
	}
	return o
}
