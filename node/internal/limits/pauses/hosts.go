package pauses

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
)

// Regions share two more kinds of record about a host: one for the fleet, and a copy of each region's own, which a takeover of that
// region respects. They exchange them each second while one is a pause.
const (
	inRegion   = "/in region "
	allRegions = "*"
)

func regionKey(host, region string) string { return host + inRegion + region }

func pausesHost(key string, r record) bool {
	_, isOwn := routeHost(key)
	return r.Paused && (isOwn || strings.Contains(key, inRegion))
}

func (rs records) pauseAnyHost() bool {
	for key, r := range rs {
		if pausesHost(key, r) {
			return true
		}
	}
	return false
}

// applyFleet replaces each region's record of a host with the fleet's if that is later. It also restores the records of this region
// from their copies.
func (rs records) applyFleet(self string) {
	for key, r := range rs {
		if host, region, ok := strings.Cut(key, inRegion); ok {
			rs[key] = later(r, rs[regionKey(host, allRegions)])
			if region == self || region == allRegions {
				rs[routeKey(host)] = later(r, rs[routeKey(host)])
			}
		}
	}
}

// forRegions returns the records that regions share.
func (rs records) forRegions(self string) records {
	shared := make(records)
	for key, r := range rs {
		if host, ok := routeHost(key); ok {
			key = regionKey(host, self)
		}
		if l, isLimit := parseLimit(key, r); isLimit && l.isShared() || strings.Contains(key, inRegion) {
			shared[key] = later(r, shared[key])
		}
	}
	return shared
}

// PausedOnlyIn reports whether a host is paused in another region, and not in this one.
func (s *Service) PausedOnlyIn(region, host string) bool {
	rs := s.current()
	return rs[regionKey(host, region)].Paused && !rs[routeKey(host)].Paused
}

// Shares reports whether the pause of a host can cover other nodes. A loopback address is another server at each. s may be nil.
func (s *Service) Shares(host string) bool { return !s.Alone() && host != "" && !isLoopback(host) }

// SetHost is Set that also pauses or resumes a host, in the region or in the fleet. The status names all that have not confirmed it.
func (s *Service) SetHost(ctx context.Context, host string, sel Selection, paused, fleet bool) (Status, error) {
	ctx = context.WithoutCancel(ctx)
	request := regionMessage{Paused: &paused}
	if sel.keys = append(sel.keys, routeKey(host)); fleet {
		sel.keys, request.Hosts = append(sel.keys, regionKey(host, allRegions)), []string{host}
	}
	for range 3 { // the responses may bring a record from a clock that is ahead
		if err := s.setInCluster(ctx, sel, paused); err != nil {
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
			unaware := slices.DeleteFunc(regions, func(r string) bool { return responses[r].Records != nil || !s.cfg.MayTakeOver(r) })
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
		if !s.current()[regionKey(host, region)].Paused {
			views = append(views, RegionView{region, View{host, wholeRoute, stateRunning, 0}})
		}
	}
	return views
}

// pausedElsewhere returns the other regions that have paused a host. Their jobs wait even if the region is lost or drained.
func (s *Service) pausedElsewhere(host string) (views []RegionView) {
	rs := s.current()
	for _, key := range slices.Sorted(maps.Keys(rs)) {
		if region, ok := strings.CutPrefix(key, host+inRegion); ok && rs[key].Paused && region != s.cfg.Region && region != allRegions {
			views = append(views, RegionView{region, View{host, wholeRoute, statePaused, 0}})
		}
	}
	return views
}

// outdated reports whether a later record has undone a change to a host.
func (s *Service) outdated(host string, paused, fleet bool) bool {
	for key, r := range s.current() {
		if r.Paused != paused && (key == routeKey(host) || fleet && strings.HasPrefix(key, host+inRegion)) {
			return true
		}
	}
	return false
}

// share exchanges the records of hosts with the other regions. It returns their responses, and all regions that should have responded.
func (s *Service) share(ctx context.Context, request regionMessage) (responses map[string]regionMessage, regions []string) {
	request.Records = s.current().forRegions(s.cfg.Region)
	return askEachRegion(ctx, s, func(ctx context.Context, region string) (regionMessage, error) {
		response, err := exchange.Send(ctx, s.cfg.Regions, region, RegionPath, request)
		s.merge(response.Records)
		return response, err
	})
}

// refreshHosts shares the records while a host is paused, and returns the other regions' states of those that the fleet has paused.
func (s *Service) refreshHosts(ctx context.Context, rs records) []RegionView {
	if !rs.pauseAnyHost() {
		return nil
	}
	var request regionMessage
	for key, r := range rs {
		if host, ok := strings.CutSuffix(key, inRegion+allRegions); ok && r.Paused {
			request.Hosts = append(request.Hosts, host)
		}
	}
	responses, regions := s.share(ctx, request)
	return hostViews(request.Hosts, responses, regions)
}

func hostViews(hosts []string, responses map[string]regionMessage, regions []string) (views []RegionView) {
	for _, region := range regions {
		for _, host := range hosts {
			v := responses[region].Views[routeKey(host)]
			views = append(views, RegionView{region, View{host, wholeRoute, cmp.Or(v.State, stateUnknown), v.InFlight}})
		}
	}
	return views
}

// serveHosts responds to share. It leaves out the views if a node of this region may lack the records.
func (s *Service) serveHosts(ctx context.Context, request regionMessage) (response regionMessage, err error) {
	if s.merge(request.Records); request.Paused != nil {
		s.exchange(ctx)
		err = s.save(ctx, exchangeTimeout)
	}
	response = regionMessage{Records: s.current().forRegions(s.cfg.Region), Views: make(map[string]View)}
	if len(request.Hosts) > 0 {
		response.Missing, _ = s.absentees(ctx, request.Paused != nil && !*request.Paused)
	}
	for _, host := range request.Hosts {
		if status := s.Status(s.SelectRoute(host)); len(status.Backends) > 0 && len(response.Missing) == 0 {
			response.Views[routeKey(host)] = s.sumViews([]Backend{s.routeTo(host)})
		}
	}
	return response, err
}
