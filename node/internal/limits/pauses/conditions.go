package pauses

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/network/hostname"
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

// InEffect returns the paused backends, and the pauses and limits of the node's overrides, each with the time of its command.
func (s *Service) InEffect(overrides map[string]store.Override) (all []Condition) {
	rs := s.current()
	for _, b := range s.cfg.Pools.Members() {
		if r := rs.latest(b); r.Paused {
			c := Condition{Kind: "paused", Name: b.Name, Pool: b.Pool, Reach: string(fanout.Region), At: r.At}
			if r.ForFleet {
				c.Scope = fanout.Fleet
			}
			all = append(all, c)
		}
	}
	for host, o := range overrides {
		if o.Paused {
			c := Condition{Kind: "paused", Name: host, At: o.SetAt}
			r := rs.backends[routeKey(host)]
			if r.Paused {
				c.At = r.At
			}
			switch {
			case rs.hosts[hostIn{host, allRegions}].Paused:
				c.Scope = fanout.Fleet
			case r.Paused && r.ForFleet:
				c.Scope = fanout.Fleet
				if _, isPool := job.PoolOfHost(host); isPool || hostname.IsLoopback(host) { // its servers differ by region
					c.Reach = string(fanout.Region)
				}
			case hostname.IsLoopback(host) && r.Paused:
				c.Reach = string(fanout.Region)
			case hostname.IsLoopback(host):
				c.Reach = string(fanout.Node)
			}
			all = append(all, c)
		}
		if text := DescribeLimits(o); text != "" {
			l, scope := rs.limitOf(host)
			c := Condition{Kind: "limited", Name: host, Limits: text, At: cmp.Or(l.SetAt, o.SetAt)}
			if scope != fanout.Node {
				c.Scope = scope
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
