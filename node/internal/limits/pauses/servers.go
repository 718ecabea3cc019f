package pauses

import (
	"slices"

	"github.com/aquifer-fleet/aquifer/internal/network/hostname"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
)

// backendIn is a backend of a region.
type backendIn struct {
	Backend key    `json:"backend"`
	Region  string `json:"region"`
}

// serverPause is a command for a backend in the whole fleet. Other regions apply it to their backends by address.
type serverPause struct {
	Command record   `cbor:"1,keyasint"`
	Servers []string `cbor:"2,keyasint,omitempty"`
	// Except holds the writer's other backends at those servers, such as further API keys of one provider. The command
	// leaves out their namesakes.
	Except []spared `cbor:"3,keyasint,omitempty"`
	// SameMachine lists the regions that the writer reaches at a loopback address. Only they share its loopback servers.
	SameMachine []string `cbor:"4,keyasint,omitempty"`
}

type spared struct {
	Backend key    `cbor:"1,keyasint"`
	Server  string `cbor:"2,keyasint"`
}

// atServer returns the latest command of another region that covers a backend at a server.
func (rs *records) atServer(k key, server string) (latest record) {
	for _, p := range rs.servers[server] {
		isOtherServer := hostname.IsLoopback(server) && !slices.Contains(p.SameMachine, rs.region)
		if !isOtherServer && !slices.Contains(p.Except, spared{k, server}) {
			latest = later(latest, p.Command)
		}
	}
	return latest
}

// recordServers writes a command for the servers of the selected backends in the whole fleet.
func (s *Service) recordServers(sel Selection, paused bool) {
	command := record{Paused: paused, ForFleet: true, At: s.nextTime(s.current().last)}
	sameMachine := slices.DeleteFunc(s.cfg.Regions.PeerIDs(), func(region string) bool {
		return !hostname.IsLoopback(s.cfg.Regions.Host(region))
	})
	senders, commands := s.senders(), make(map[key]serverPause)
	if !paused { // a resume also covers the addresses that the backend has had
		serverKind.each(s.cfg.Table, func(in backendIn, p serverPause, _ fleetstate.Record) {
			if in.Region == s.cfg.Region && p.Command.Paused {
				commands[in.Backend] = p
			}
		})
	}
	var changes []fleetstate.Record
	for _, k := range sel.keys {
		p := serverPause{Command: command, Servers: commands[k].Servers, SameMachine: sameMachine}
		for sender, server := range senders {
			if sender.isCoveredBy(k) && !slices.Contains(p.Servers, server) {
				p.Servers = append(p.Servers, server)
			}
		}
		for sender, server := range senders {
			if slices.Contains(p.Servers, server) && !slices.ContainsFunc(sel.keys, sender.isCoveredBy) {
				p.Except = append(p.Except, spared{sender.key(), server})
			}
		}
		changes = append(changes, serverKind.record(fanout.Fleet, backendIn{k, s.cfg.Region}, p, command.At))
	}
	s.cfg.Table.Merge(changes...)
}

// isCoveredBy reports whether a key names the backend, its dns+ entry or its route.
func (b Backend) isCoveredBy(k key) bool {
	return k == b.key() || k == b.entryKey() || k == b.route().key()
}

// followServers applies the other regions' commands to the routes with one URL, whose pauses are those of their hosts.
func (s *Service) followServers() {
	rs := s.current()
	if len(rs.servers) == 0 {
		return
	}
	var changes []fleetstate.Record
	for _, host := range s.cfg.RouteHosts() {
		own, theirs := rs.backends[routeKey(host)], rs.atServer(routeKey(host), host)
		if theirs.At > own.At && theirs.Paused != own.Paused {
			changes = append(changes, s.recordsOf(routeKey(host), theirs)...)
		}
	}
	s.cfg.Table.Merge(changes...)
}
