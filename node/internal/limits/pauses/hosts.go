package pauses

import (
	"cmp"
	"context"
	"slices"

	"github.com/aquifer-fleet/aquifer/internal/network/hostname"
	"github.com/aquifer-fleet/aquifer/node/fault"
)

// hostIn is a host in a region, or in allRegions.
type hostIn struct {
	Host   string `json:"host"`
	Region string `json:"region"`
}

const allRegions = "*"

// pausedIn reports whether a region has paused a host, or follows the fleet's pause.
func (rs *records) pausedIn(region, host string) bool {
	return later(rs.hosts[hostIn{host, region}], rs.hosts[hostIn{host, allRegions}]).Paused
}

func (rs *records) pauseAnyHost() bool {
	for in := range rs.hosts {
		if rs.pausedIn(in.Region, in.Host) {
			return true
		}
	}
	return slices.ContainsFunc(rs.routeHosts(), rs.pausedHere)
}

func (rs *records) pausedHere(host string) bool { return rs.backends[routeKey(host)].Paused }

// PausedOnlyIn reports whether a host is paused in another region, and not in this one.
func (s *Service) PausedOnlyIn(region, host string) bool {
	rs := s.current()
	return rs.pausedIn(region, host) && !rs.pausedHere(host)
}

// Shares reports whether the pause of a host can cover other nodes. A loopback address is another server at each. s may be nil.
func (s *Service) Shares(host string) bool {
	return !s.Alone() && host != "" && !hostname.IsLoopback(host)
}

// SetHost is Set that also pauses or resumes a host, in the region or in the fleet. The status names all that have not confirmed it.
func (s *Service) SetHost(ctx context.Context, host string, sel Selection, paused, fleet bool) (Status, error) {
	ctx = context.WithoutCancel(ctx)
	request := regionMessage{Paused: &paused}
	sel.keys = append(sel.keys, routeKey(host))
	if fleet {
		request.Hosts = []string{host}
	}
	for range 3 { // the responses may bring a record from a clock that the table has not measured
		if err := s.setInCluster(ctx, sel, paused, request.Hosts...); err != nil {
			return Status{}, err
		}
		responses, regions := s.share(ctx, request)
		if s.outdated(host, paused, fleet) {
			continue
		}
		s.refreshRegions(ctx)
		status := s.Status(sel)
		if status.MissingNodes, status.StoppedNodes = s.absentees(ctx, !paused); fleet {
			status.OtherRegions = hostViews(request.Hosts, responses, regions)
			for _, region := range regions {
				status.MissingNodes = append(status.MissingNodes, responses[region].Missing...)
			}
		} else if paused {
			unaware := slices.DeleteFunc(regions, func(region string) bool {
				_, responded := responses[region]
				return responded || !s.cfg.MayTakeOver(region)
			})
			status.OtherRegions = MergeViews(hostViews([]string{host}, nil, unaware), status.OtherRegions)
			status.OtherRegions = MergeViews(status.OtherRegions, s.runningReceivers(host))
		} else {
			status.OtherRegions = MergeViews(s.pausedElsewhere(host), status.OtherRegions)
		}
		return status, nil
	}
	return Status{}, fault.New(fault.Conflict, "another request has paused or resumed %s at the same time", host)
}

// runningReceivers returns the regions that may run the jobs of a host which have left this region before its pause.
func (s *Service) runningReceivers(host string) (views []RegionView) {
	if s.cfg.Regions == nil {
		return nil
	}
	for _, region := range s.cfg.Receivers() {
		if !s.current().pausedIn(region, host) {
			views = append(views, RegionView{region, View{host, wholeRoute, stateRunning, 0}})
		}
	}
	return views
}

// pausedElsewhere returns the other regions that have paused a host. Their jobs wait even if the region is lost or drained.
func (s *Service) pausedElsewhere(host string) (views []RegionView) {
	rs := s.current()
	for in := range rs.hosts {
		if in.Host == host && in.Region != s.cfg.Region && in.Region != allRegions && rs.pausedIn(in.Region, host) {
			views = append(views, RegionView{in.Region, View{host, wholeRoute, statePaused, 0}})
		}
	}
	slices.SortFunc(views, func(a, b RegionView) int { return cmp.Compare(a.Region, b.Region) })
	return views
}

// outdated reports whether a later record has undone a change to a host.
func (s *Service) outdated(host string, paused, fleet bool) bool {
	rs := s.current()
	for in := range rs.hosts {
		if fleet && in.Host == host && rs.pausedIn(in.Region, host) != paused {
			return true
		}
	}
	return rs.pausedHere(host) != paused
}

// share sends the other regions a request about hosts. It returns their responses, and all regions that should have
// responded.
func (s *Service) share(ctx context.Context, request regionMessage) (responses map[string]regionMessage, regions []string) {
	return askEachRegion(ctx, s, func(ctx context.Context, region string) (regionMessage, error) {
		return s.link.region(ctx, region, request)
	})
}

// refreshHosts returns the other regions' states of the hosts that the fleet has paused.
func (s *Service) refreshHosts(ctx context.Context, rs *records) []RegionView {
	var request regionMessage
	for in, r := range rs.hosts {
		if in.Region == allRegions && r.Paused {
			request.Hosts = append(request.Hosts, in.Host)
		}
	}
	if request.Hosts == nil {
		return nil
	}
	responses, regions := s.share(ctx, request)
	return hostViews(request.Hosts, responses, regions)
}

func hostViews(hosts []string, responses map[string]regionMessage, regions []string) (views []RegionView) {
	for _, region := range regions {
		for _, host := range hosts {
			v := responses[region].Views[routeKey(host).String()]
			views = append(views, RegionView{region, View{host, wholeRoute, cmp.Or(v.State, stateUnknown), v.InFlight}})
		}
	}
	return views
}

// serveHosts responds to share. It leaves out the views if a node of this region may lack the records.
func (s *Service) serveHosts(ctx context.Context, request regionMessage) (response regionMessage, err error) {
	if request.Paused != nil {
		s.fetchFromMembers(ctx)
		s.askMembers(ctx)
		err = cmp.Or(s.follow(ctx, reportTimeout), s.cfg.Table.Save(ctx))
	}
	response.Views = make(map[string]View)
	if len(request.Hosts) > 0 {
		response.Missing, _ = s.absentees(ctx, request.Paused != nil && !*request.Paused)
	}
	for _, host := range request.Hosts {
		if status := s.Status(s.SelectRoute(host)); len(status.Backends) > 0 && len(response.Missing) == 0 {
			response.Views[routeKey(host).String()] = s.sumViews([]Backend{s.routeTo(host)})
		}
	}
	return response, err
}
