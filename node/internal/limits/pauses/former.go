package pauses

import (
	"fmt"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
)

// The parts of the keys that releases up to v0.13.0 have stored.
const (
	formerInRegion    = "/in region "          // between a host and a region or allRegions
	formerFleetSuffix = "/for the fleet"       // of a second record with the time of a command for all regions
	formerLimit       = "limit %q %q %g %d %d" // a region, allRegions or a node, then the host and the limits
	formerNodePrefix  = "node "
)

type formerRecord struct {
	Paused bool  `cbor:"1,keyasint"`
	At     int64 `cbor:"2,keyasint"`
}

type formerRecords map[string]formerRecord

// convert returns the table's records for those of an earlier release.
func (s *Service) convert(former formerRecords) (all []fleetstate.Record) {
	for text, f := range former {
		r := record{Paused: f.Paused, ForFleet: former[text+formerFleetSuffix] == f, At: f.At}
		var scope, host string
		var v limitValue
		if _, err := fmt.Sscanf(text, formerLimit, &scope, &host, &v.RPS, &v.MaxConcurrent, &v.Until); err == nil {
			name := limitIn(fanout.Region, scope, host)
			switch {
			case scope == allRegions:
				name = limitIn(fanout.Fleet, "", host)
			case scope == formerNodePrefix+s.cfg.NodeID:
				name = limitIn(fanout.Node, "", host)
			case strings.HasPrefix(scope, formerNodePrefix):
				continue
			}
			all = append(all, name.record(v, f.At))
			continue
		}
		if host, region, ok := strings.Cut(text, formerInRegion); ok {
			all = append(all, hostKind.record(fanout.Fleet, hostIn{host, region}, r, r.At))
			continue
		}
		if pool, name, ok := strings.Cut(text, "/"); ok && !strings.HasSuffix(text, formerFleetSuffix) {
			all = append(all, s.recordsOf(key{pool, name}, r)...)
		}
	}
	return all
}
