package pauses

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// kind is a kind of record in the table. Its keys are K in JSON, and its values V in CBOR.
type kind[K comparable, V any] fleetstate.Kind

const (
	// backendKind has the pauses of backends, routes and hosts within the region.
	backendKind kind[key, record] = "backend pause"
	// hostKind has the fleet's pauses of hosts, and a copy of each region's own, which a takeover of that region respects.
	hostKind kind[hostIn, record] = "host pause"
	// serverKind has the addresses of the backends that a region has paused for the fleet.
	serverKind kind[backendIn, serverPause] = "server pause"
	limitKind  kind[limitName, limitValue]  = "limit"
	// followedKind has the commands that this node has applied to the override of each host.
	followedKind kind[string, commands] = "followed override"
)

func (k kind[K, V]) name() fleetstate.Kind { return fleetstate.Kind(k) }

func (k kind[K, V]) record(scope fanout.Scope, key K, value V, at int64) fleetstate.Record {
	keyText, _ := json.Marshal(key) // the types have only texts and numbers
	encoded, _ := cbor.Marshal(value)
	return fleetstate.Record{Kind: k.name(), Key: string(keyText), Scope: scope, Time: at, Value: encoded}
}

// each calls f for each record of the kind that it can decode.
func (k kind[K, V]) each(t *fleetstate.Table, f func(K, V, fleetstate.Record)) {
	for _, r := range t.All(k.name()) {
		var key K
		var value V
		if json.Unmarshal([]byte(r.Key), &key) == nil && cbor.Unmarshal(r.Value, &value) == nil {
			f(key, value, r)
		}
	}
}

// record is a pause or a resume. Paused is encoded first, so a pause wins a tie in the table too.
type record struct {
	Paused bool `cbor:"1,keyasint"`
	// ForFleet means that the command was meant for all regions.
	ForFleet bool  `cbor:"2,keyasint"`
	At       int64 `cbor:"3,keyasint"` // Unix ms
}

// later returns the record that wins. A pause wins a tie.
func later(a, b record) record {
	switch {
	case a.At > b.At:
		return a
	case a.At < b.At:
		return b
	case a.Paused == b.Paused:
		a.ForFleet = a.ForFleet || b.ForFleet
		return a
	case a.Paused:
		return a
	}
	return b
}

// records is the decoded content of the table. It does not change once it is in use.
type records struct {
	region   string // the node's own
	backends map[key]record
	hosts    map[hostIn]record
	// servers has the other regions' commands for each address.
	servers map[string][]serverPause
	limits  map[limitName]store.Override // SetAt is the time of the command
	last    int64                        // the time of the latest pause or resume
}

func readRecords(t *fleetstate.Table, region string) *records {
	rs := &records{
		region: region, backends: make(map[key]record), hosts: make(map[hostIn]record),
		servers: make(map[string][]serverPause), limits: make(map[limitName]store.Override),
	}
	addOwn := func(k key, r record) { rs.backends[k] = later(rs.backends[k], r) }
	backendKind.each(t, func(k key, r record, _ fleetstate.Record) {
		rs.last = max(rs.last, r.At)
		addOwn(k, r)
	})
	hostKind.each(t, func(in hostIn, r record, _ fleetstate.Record) {
		rs.last, rs.hosts[in] = max(rs.last, r.At), r
		if in.Region == region || in.Region == allRegions {
			addOwn(routeKey(in.Host), r)
		}
	})
	serverKind.each(t, func(in backendIn, p serverPause, _ fleetstate.Record) {
		rs.last = max(rs.last, p.Command.At)
		if in.Region == region { // it restores the record of a region that has lost its disks
			addOwn(in.Backend, p.Command)
			return
		}
		for _, server := range p.Servers {
			rs.servers[server] = append(rs.servers[server], p)
		}
	})
	limitKind.each(t, func(name limitName, v limitValue, r fleetstate.Record) {
		o := v.override(name.Scope)
		o.SetAt = r.Time
		rs.limits[name] = o
	})
	return rs
}

// latest returns the command that a backend follows.
func (rs *records) latest(b Backend) record {
	own := later(rs.backends[b.key()], rs.backends[b.entryKey()])
	if len(rs.servers) == 0 {
		return own
	}
	return later(own, rs.atServer(b.key(), b.server()))
}

func (rs *records) paused(b Backend) bool { return rs.latest(b).Paused }

// nextTime returns a time after an earlier command's, even if that came from a clock that is ahead.
func (s *Service) nextTime(previous int64) int64 {
	return max(s.cfg.Table.Now().UnixMilli(), previous+1)
}

// recordsOf returns the records for a command of this region.
func (s *Service) recordsOf(k key, r record) []fleetstate.Record {
	all := []fleetstate.Record{backendKind.record(fanout.Region, k, r, r.At)}
	if k.Name == wholeRoute && s.cfg.Regions != nil {
		all = append(all, hostKind.record(fanout.Fleet, hostIn{k.Pool, s.cfg.Region}, r, r.At))
	}
	return all
}

const (
	// maxUnused bounds the records of backends that no longer exist, such as the addresses of former pods.
	maxUnused = 1000
	// unusedRetention is how long the further ones stay, so that absent nodes learn of their expiry.
	unusedRetention = 7 * 24 * time.Hour
)

// expireUnused lets the oldest records expire that apply to none of the region's backends, beyond maxUnused.
func (s *Service) expireUnused() {
	rs := s.current()
	if len(rs.backends) <= maxUnused {
		return
	}
	unused := maps.Clone(rs.backends)
	maps.DeleteFunc(unused, func(k key, _ record) bool { return k.Name == wholeRoute })
	for _, b := range s.cfg.Pools.Members() {
		delete(unused, b.key())
		delete(unused, b.entryKey())
	}
	latestFirst := slices.SortedFunc(maps.Keys(unused), func(a, b key) int {
		return cmp.Or(cmp.Compare(unused[b].At, unused[a].At), cmp.Compare(a.String(), b.String()))
	})
	for _, k := range latestFirst[:min(len(unused), maxUnused)] {
		delete(unused, k)
	}
	var expiring []fleetstate.Record
	expire := func(k key, r fleetstate.Record) {
		if _, isUnused := unused[k]; isUnused && r.Expires == 0 {
			r.Time, r.Expires = r.Time+1, time.Now().Add(unusedRetention).UnixMilli()
			expiring = append(expiring, r)
		}
	}
	backendKind.each(s.cfg.Table, func(k key, _ record, r fleetstate.Record) { expire(k, r) })
	serverKind.each(s.cfg.Table, func(in backendIn, _ serverPause, r fleetstate.Record) {
		if in.Region == s.cfg.Region {
			expire(in.Backend, r)
		}
	})
	s.cfg.Table.Merge(expiring...)
}
