package pauses

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Condition is a pause or a limit that is in effect on this node. It mirrors diagnosis.Condition.
type Condition struct {
	Kind, Name, Limits, Reach string
	Scope                     fanout.Scope
	At                        int64
}

// InEffect returns the paused backends, and the pauses and limits of the node's overrides, each with the time of its command.
func (s *Service) InEffect(overrides map[string]store.Override) (all []Condition) {
	rs := s.current()
	for _, b := range s.cfg.Pools.Members() {
		if r := rs.latest(b); r.Paused {
			all = append(all, Condition{Kind: "paused", Name: b.Name, Reach: string(fanout.Region), At: r.At})
		}
	}
	commands := rs.limits()
	for host, o := range overrides {
		if o.Paused {
			c := Condition{Kind: "paused", Name: host, At: o.SetAt}
			if r := rs[routeKey(host)]; r.Paused {
				c.At = r.At
			}
			if isLoopback(host) {
				c.Reach = string(fanout.Node)
			} else if rs[regionKey(host, allRegions)].Paused {
				c.Scope = fanout.Fleet
			}
			all = append(all, c)
		}
		if text := describeLimits(o); text != "" {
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

func describeLimits(o store.Override) string {
	var parts []string
	if o.RPS > 0 {
		parts = append(parts, fmt.Sprintf("rps %.6g", o.RPS))
	}
	if o.MaxConcurrent > 0 {
		parts = append(parts, fmt.Sprint("max_concurrent ", o.MaxConcurrent))
	}
	return strings.Join(parts, ", ")
}
