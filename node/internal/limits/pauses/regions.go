package pauses

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/hostname"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Other regions may send to the server of a paused backend. They do not share its record: one name often stands for a different server
// in each region, and even one private address can. A node instead reports what they do with that address, and pauses their backends
// only at the operator's request. A region that misses that request finds it in the table (servers.go).

// regionPath is where a node serves the requests of other regions.
const regionPath = "/internal/regions/paused"

// Regions reaches the other regions.
type Regions interface {
	exchange.Peers
	// Host returns the host[:port] of a node of a region.
	Host(region string) string
}

// RegionView is the state of another region's backends at the server of one of this region's.
type RegionView struct {
	Region string `json:"region"`
	View          // Pool and Name are those in this region; State may also be unknown
}

// MergeViews adds to views those of more that are about another region or backend.
func MergeViews(views, more []RegionView) []RegionView {
	for _, m := range more {
		if !slices.ContainsFunc(views, func(v RegionView) bool { return v.Region == m.Region && v.Pool == m.Pool && v.Name == m.Name }) {
			views = append(views, m)
		}
	}
	return views
}

// regionMessage is a request to another region, or its response.
type regionMessage struct {
	// Servers holds the addresses of the sender's backends, by key.
	Servers map[string][]string `cbor:"1,keyasint,omitempty"`
	// Except holds the addresses of the sender's other backends, such as further API keys of one provider. Their namesakes do not count.
	Except map[string]string `cbor:"2,keyasint,omitempty"`
	// Paused is set to pause or resume the backends at Servers.
	Paused *bool `cbor:"3,keyasint,omitempty"`
	// Views is the response, for each key of Servers that the region has backends for.
	Views map[string]View `cbor:"4,keyasint,omitempty"`

	// A request without Servers asks for the Views of Hosts. With Paused, the response waits for all members.
	Hosts []string `cbor:"6,keyasint,omitempty"`
	// Missing names the members for whose sake the response lacks those Views.
	Missing []string `cbor:"7,keyasint,omitempty"`
}

// SetInRegions pauses or resumes the other regions' backends at the selected servers, and returns their states.
func (s *Service) SetInRegions(ctx context.Context, sel Selection, paused bool) []RegionView {
	if s.cfg.Regions == nil {
		return nil
	}
	s.recordServers(sel, paused)
	selected := &records{backends: make(map[key]record)}
	for _, k := range sel.keys {
		selected.backends[k] = record{Paused: true}
	}
	return s.askRegions(context.WithoutCancel(ctx), selected, &paused)
}

// askRegions returns the other regions' use of the servers that rs pauses. change may be nil.
func (s *Service) askRegions(ctx context.Context, rs *records, change *bool) (views []RegionView) {
	if s.cfg.Regions == nil {
		return nil
	}
	backends := slices.DeleteFunc(s.members(rs), func(b Backend) bool { return !rs.paused(b) })
	byRegion, regions := askEachRegion(ctx, s, func(ctx context.Context, region string) ([]RegionView, error) {
		return s.askRegion(ctx, region, backends, change), nil
	})
	for _, region := range regions {
		if _, asked := byRegion[region]; !asked && change != nil { // it is lost, so the request fails at once
			views = append(views, s.askRegion(ctx, region, backends, change)...)
		}
		views = append(views, byRegion[region]...)
	}
	return views
}

// askEachRegion returns the responses of the other regions, and the sorted names of all that should have responded.
func askEachRegion[R any](ctx context.Context, s *Service, ask func(context.Context, string) (R, error)) (map[string]R, []string) {
	if s.cfg.Regions == nil {
		return nil, nil
	}
	// A region needs time for an exchange between its members, and to probe the silent ones.
	result, _ := fanout.Ask(ctx, s.cfg.Fanout, fanout.Request[R]{
		Scope: fanout.Fleet, Timeout: reportTimeout + probeTimeout, Region: ask,
	})
	regions := slices.Collect(maps.Keys(result.Regions))
	for _, m := range result.Missing {
		regions = append(regions, cmp.Or(m.Region, "(undiscovered)"))
	}
	slices.Sort(regions)
	return result.Regions, regions
}

func (s *Service) askRegion(ctx context.Context, region string, backends []Backend, change *bool) (views []RegionView) {
	request := regionMessage{Servers: map[string][]string{}, Except: map[string]string{}, Paused: change}
	sharesLoopback := hostname.IsLoopback(s.cfg.Regions.Host(region))
	for sender, server := range s.senders() {
		if hostname.IsLoopback(server) && !sharesLoopback {
			continue
		}
		request.Except[sender.key().String()] = server
		for _, b := range backends {
			if b.key() == sender.key() || b.key() == sender.route().key() {
				name := b.key().String()
				request.Servers[name] = append(request.Servers[name], server)
				delete(request.Except, sender.key().String())
			}
		}
	}
	if len(request.Servers) == 0 {
		return nil
	}
	response, err := s.link.region(ctx, region, request)
	for _, b := range backends {
		v, used := response.Views[b.key().String()]
		unanswered := err != nil && request.Servers[b.key().String()] != nil
		if used || unanswered {
			views = append(views, RegionView{region, View{b.Pool, b.Name, cmp.Or(v.State, stateUnknown), v.InFlight}})
		}
	}
	return views
}

// senders returns the members of pools and the routes with one URL, each with the address of its server.
func (s *Service) senders() map[Backend]string {
	servers := make(map[Backend]string)
	for _, b := range s.cfg.Pools.Members() {
		if server := b.server(); server != "" {
			servers[b] = server
		}
	}
	for _, host := range s.cfg.RouteHosts() {
		servers[s.routeTo(host)] = host
	}
	return servers
}

// route returns the whole route of a pool's member.
func (b Backend) route() Backend { return Backend{Pool: job.PoolHost(b.Pool), Name: wholeRoute} }

// sendersFor returns this region's backends for each key of a request.
func (s *Service) sendersFor(request regionMessage) map[string][]Backend {
	found := make(map[string][]Backend)
	for b, server := range s.senders() {
		for key, servers := range request.Servers {
			if slices.Contains(servers, server) && request.Except[b.key().String()] != server {
				found[key] = append(found[key], b)
			}
		}
	}
	return found
}

func (s *Service) serveRegion(ctx context.Context, request regionMessage) (response regionMessage, err error) {
	if len(request.Servers) == 0 {
		return s.serveHosts(ctx, request)
	}
	var sel Selection
	for _, b := range slices.Concat(slices.Collect(maps.Values(s.sendersFor(request)))...) {
		sel.keys = append(sel.keys, b.key())
	}
	if request.Paused != nil && !sel.Empty() { // in this region's names too, which outlast a change of the address
		err = s.setInCluster(ctx, sel.InFleet(), *request.Paused)
	}
	response.Views = make(map[string]View)
	for name, backends := range s.sendersFor(request) { // again, for the requests in flight after the change
		response.Views[name] = s.sumViews(backends)
	}
	return response, err
}

// sumViews returns the requests in flight at some backends, and the state of the one that is the furthest from being paused.
func (s *Service) sumViews(backends []Backend) (sum View) {
	s.mu.Lock()
	defer s.mu.Unlock()
	order := []string{statePaused, stateUnknown, stateDraining, stateRunning}
	for _, b := range backends {
		if !s.records.paused(b) && s.records.paused(b.route()) {
			b = s.routeTo(b.route().Pool)
		}
		v := s.view(b)
		if v.State == statePaused && len(s.missing) > 0 {
			v.State = stateUnknown
		}
		if slices.Index(order, v.State) > slices.Index(order, sum.State) {
			sum.State = v.State
		}
		sum.InFlight += v.InFlight
	}
	return sum
}

// regionReports is what the other regions have said about the backends that some records pause.
type regionReports struct {
	about   *records
	askedAt time.Time
	views   []RegionView
}

// refreshRegions asks the other regions about the paused backends.
func (s *Service) refreshRegions(ctx context.Context) {
	reports := regionReports{about: s.current(), askedAt: time.Now()}
	reports.views = MergeViews(s.refreshHosts(ctx, reports.about), s.askRegions(ctx, reports.about, nil))
	s.mu.Lock()
	defer s.mu.Unlock()
	if !reports.askedAt.Before(s.regions.askedAt) {
		s.regions = reports
	}
}

// viewWithRegions is view that also returns the other regions' use of a paused backend's server. The backend is draining until they
// were asked. The caller holds s.mu.
func (s *Service) viewWithRegions(b Backend) (v View, others []RegionView) {
	if v = s.view(b); s.cfg.Regions == nil || v.State == stateRunning {
		return v, nil
	}
	if s.regions.about.latest(b) != s.records.latest(b) {
		v.State = stateDraining
		return v, nil
	}
	return v, slices.DeleteFunc(slices.Clone(s.regions.views), func(r RegionView) bool { return r.Pool != b.Pool || r.Name != b.Name })
}
