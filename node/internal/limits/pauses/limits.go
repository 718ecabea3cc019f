package pauses

import (
	"context"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// limitName is a host in a scope. A node follows the latest command whose scope covers it.
type limitName struct {
	Host   string       `json:"host"`
	Scope  fanout.Scope `json:"scope"`
	Region string       `json:"region,omitempty"` // with the scope Region
}

// limitValue is a command's limits. The zero value removes them.
type limitValue struct {
	RPS           float64 `cbor:"1,keyasint,omitempty"`
	MaxConcurrent int     `cbor:"2,keyasint,omitempty"`
	Until         int64   `cbor:"3,keyasint,omitempty"` // Unix ms
	// Total is unset in a command of v0.13.0, whose limits apply to each node. Such a node may send a copy of a later
	// command back without it. The command is longer, and so wins the tie.
	Total bool `cbor:"4,keyasint,omitempty"`
}

// override returns the limits of a command with the given scope.
func (v limitValue) override(scope fanout.Scope) store.Override {
	o := store.Override{RPS: v.RPS, MaxConcurrent: v.MaxConcurrent, LimitsUntil: v.Until}
	if v.Total {
		o.Scope = string(scope)
	}
	return o
}

func limitValueOf(o store.Override) limitValue {
	return limitValue{o.RPS, o.MaxConcurrent, o.LimitsUntil, o.Scope != ""}
}

func limitIn(scope fanout.Scope, region, host string) limitName {
	if scope != fanout.Region {
		region = ""
	}
	return limitName{host, scope, region}
}

func (name limitName) record(v limitValue, at int64) fleetstate.Record {
	if name.Scope == fanout.Node {
		return limitKind.record(fanout.Node, name, v, at)
	}
	// The other regions keep a region's limits through the loss of its disks.
	return limitKind.record(fanout.Fleet, name, v, at)
}

// limitOf returns the command that this node follows for a host, or zero values. The wider scope wins a tie, because a
// node dates its own command after all that it has seen.
func (rs *records) limitOf(host string) (latest store.Override, scope fanout.Scope) {
	for _, candidate := range []fanout.Scope{fanout.Fleet, fanout.Region, fanout.Node} {
		if o := rs.limits[limitIn(candidate, rs.region, host)]; o.SetAt > latest.SetAt {
			latest, scope = o, candidate
		}
	}
	return latest, scope
}

// Limit replaces the limits of a host at the nodes of a scope, including future ones. The status names the nodes and regions that
// have not confirmed the change.
func (s *Service) Limit(ctx context.Context, scope fanout.Scope, host string, o store.Override) (_ Status, err error) {
	latest, _ := s.current().limitOf(host)
	response := broadcast{Latest: latest.SetAt}
	for range 3 { // another node may follow a command from a clock that the table has not measured
		at := s.nextTime(response.Latest)
		s.cfg.Table.Merge(limitIn(scope, s.cfg.Region, host).record(limitValueOf(o), at))
		response, err = s.broadcast(ctx, scope, broadcast{Host: host, Limits: &o})
		if err != nil || response.Latest <= at {
			break
		}
	}
	return Status{MissingNodes: response.Missing, StoppedNodes: response.Stopped}, err
}
