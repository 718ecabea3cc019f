package pauses

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Condition is a pause or a limit that is in effect on this node. Pool is set for a backend.
type Condition struct {
	Kind, Name, Pool, Limits, Reach string
	Scope                           fanout.Scope
	At                              int64
}

// fleetSuffix ends the key of a second record that a command for all regions writes.
const fleetSuffix = "/for the fleet"

// pausedInFleet reports whether a command for all regions has paused a backend since its last change in this one.
func (rs records) pausedInFleet(b Backend) bool {
	return rs.paused(b) && rs.latest(b) == later(rs[b.key()+fleetSuffix], rs[b.entryKey()+fleetSuffix])
}

// InEffect returns the paused backends, and the pauses and limits of the node's overrides, each with the time of its command.
func (s *Service) InEffect(overrides map[string]store.Override) (all []Condition) {
	rs := s.current()
	for _, b := range s.cfg.Pools.Members() {
		if r := rs.latest(b); r.Paused {
			c := Condition{Kind: "paused", Name: b.Name, Pool: b.Pool, Reach: string(fanout.Region), At: r.At}
			if rs.pausedInFleet(b) {
				c.Scope = fanout.Fleet
			}
			all = append(all, c)
		}
	}
	commands := rs.limits()
	for host, o := range overrides {
		if o.Paused {
			c := Condition{Kind: "paused", Name: host, At: o.SetAt}
			if r := rs[routeKey(host)]; r.Paused {
				c.At = r.At
			}
			switch {
			case rs[regionKey(host, allRegions)].Paused:
				c.Scope = fanout.Fleet
			case rs.pausedInFleet(Backend{Pool: host, Name: wholeRoute}):
				c.Scope = fanout.Fleet
				if _, isPool := job.PoolOfHost(host); isPool || isLoopback(host) { // its servers differ by region
					c.Reach = string(fanout.Region)
				}
			case isLoopback(host) && rs[routeKey(host)].Paused:
				c.Reach = string(fanout.Region)
			case isLoopback(host):
				c.Reach = string(fanout.Node)
			}
			all = append(all, c)
		}
		if text := DescribeLimits(o); text != "" {
			l := s.followed(commands, host)
			c := Condition{Kind: "limited", Name: host, Limits: text, At: cmp.Or(l.SetAt, o.SetAt)}
			if l.scope == allRegions {
				c.Scope = fanout.Fleet
			} else if l.SetAt != 0 && l.isShared() {
				c.Scope = fanout.Region
			}
			all = append(all, c)
		}
	}
	return all
}

// DescribeLimits returns the limits of an override as text, or "" if it has none.
func DescribeLimits(o store.Override) string {
	var parts []string
	if o.RPS > 0 {
		parts = append(parts, fmt.Sprintf("rps %.6g", o.RPS))
	}
	if o.MaxConcurrent > 0 {
		parts = append(parts, fmt.Sprint("max_concurrent ", o.MaxConcurrent))
	}
	return strings.Join(parts, ", ")
}
