package pauses

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Each command that sets or removes the limits of a host has a record, and a node follows the latest one that covers it. The limits are
// part of the record's key, which is how stores hold them.
const (
	limitPrefix = `limit "`
	limitFormat = "limit %q %q %g %d %d"
	// nodePrefix starts the scope of a command for one node. No region has a space in its name.
	nodePrefix = "node "
)

// limitInterval is how often a node exchanges the records while a limit, which may last for good, is in effect.
const limitInterval = 5 * time.Second

// limitName is a host in a scope: a node, a region's name or allRegions.
type limitName struct{ scope, host string }

// limit is the decoded record of a command. Without RPS and MaxConcurrent, it is a removal.
type limit struct {
	limitName
	store.Override // SetAt is the record's time
}

func (l limit) key() string {
	return fmt.Sprintf(limitFormat, l.scope, l.host, l.RPS, l.MaxConcurrent, l.LimitsUntil)
}

func parseLimit(key string, r record) (l limit, ok bool) {
	if !strings.HasPrefix(key, limitPrefix) {
		return l, false
	}
	l.SetAt = r.At
	_, err := fmt.Sscanf(key, limitFormat, &l.scope, &l.host, &l.RPS, &l.MaxConcurrent, &l.LimitsUntil)
	return l, err == nil
}

func (l limit) isShared() bool { return !strings.HasPrefix(l.scope, nodePrefix) }

func (l limit) isActive() bool { return !l.At(time.Now()).Empty() }

func laterLimit(a, b limit) limit {
	if a.SetAt > b.SetAt || a.SetAt == b.SetAt && a.key() > b.key() {
		return a
	}
	return b
}

// limits holds the latest command of each name.
type limits map[limitName]limit

func (rs records) limits() limits {
	all := make(limits)
	for key, r := range rs {
		if l, ok := parseLimit(key, r); ok {
			all[l.limitName] = laterLimit(l, all[l.limitName])
		}
	}
	return all
}

// dropReplacedLimits deletes the commands that a later one has replaced, and those that cover only another node.
func (rs records) dropReplacedLimits(ownScope string) {
	all := rs.limits()
	maps.DeleteFunc(rs, func(key string, r record) bool {
		l, ok := parseLimit(key, r)
		return ok && (l != laterLimit(all[l.limitName], all[limitName{allRegions, l.host}]) || !l.isShared() && l.scope != ownScope)
	})
}

// needExchange reports whether the limits are due for an exchange. A new command is sent each second at first.
func (all limits) needExchange(last time.Time) bool {
	for _, l := range all {
		isNew := time.Since(time.UnixMilli(l.SetAt)) < limitInterval
		if l.isShared() && (isNew || l.isActive() && time.Since(last) >= limitInterval) {
			return true
		}
	}
	return false
}

func (s *Service) scopeName(scope fanout.Scope) string {
	return map[fanout.Scope]string{fanout.Node: nodePrefix + s.cfg.NodeID, fanout.Region: s.cfg.Region, fanout.Fleet: allRegions}[scope]
}

// followed returns the command that this node follows for a host, or the zero value.
func (s *Service) followed(all limits, host string) (l limit) {
	for _, scope := range []fanout.Scope{fanout.Node, fanout.Region, fanout.Fleet} {
		l = laterLimit(l, all[limitName{s.scopeName(scope), host}])
	}
	return l
}

// Limit replaces the limits of a host at the nodes of a scope, including future ones. The status names the nodes and regions that
// have not confirmed the change.
func (s *Service) Limit(ctx context.Context, scope fanout.Scope, host string, o store.Override) (_ Status, err error) {
	key := limit{limitName{s.scopeName(scope), host}, o}.key()
	var response broadcast
	for range 3 { // another node may follow a command from a clock that is ahead
		at := max(s.current().nextTime(time.Now()), response.Latest+1)
		response, err = s.broadcast(ctx, scope, broadcast{Host: host, Limits: &o, Records: records{key: {At: at}}})
		if err != nil || response.Latest <= at {
			break
		}
	}
	return Status{MissingNodes: response.Missing, StoppedNodes: response.Stopped}, err
}
