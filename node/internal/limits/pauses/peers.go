package pauses

import (
	"context"
	"errors"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
)

// reportPath is where a node reports its requests at paused backends to a member.
const reportPath = "/internal/cluster/paused"

const (
	reportInterval = time.Second
	// reportTimeout is the longest wait for a member.
	reportTimeout = time.Second
	probeTimeout  = 500 * time.Millisecond
)

// report is the response at reportPath.
type report struct {
	// InFlight counts the responder's requests at each paused backend.
	InFlight map[string]int `cbor:"2,keyasint,omitempty"`
}

// keepReports asks the members and the other regions each second while something is paused, until ctx ends.
func (s *Service) keepReports(ctx context.Context) {
	for {
		var tick <-chan time.Time
		rs := s.current()
		if rs.pauseAnyHost() || slices.ContainsFunc(s.cfg.Pools.Members(), rs.paused) {
			s.askMembers(ctx)
			s.refreshRegions(ctx)
		}
		if len(rs.backends)+len(rs.servers) > 0 { // a paused backend may join a pool
			tick = time.After(reportInterval)
		}
		select {
		case <-ctx.Done():
			return
		case <-s.unreported:
		case <-tick:
		}
	}
}

// askMembers has all members apply the records, and collects their reports.
func (s *Service) askMembers(ctx context.Context) {
	if s.cfg.Peers == nil || ctx.Err() != nil {
		return
	}
	sent := s.current()
	result, _ := fanout.Ask(ctx, s.cfg.Fanout, fanout.Request[report]{ // only Self could fail it
		Scope: fanout.Region, Timeout: reportTimeout, Member: s.link.member,
	})
	var silent []string
	for _, m := range result.Missing {
		if !errors.Is(m.Err, fanout.ErrAway) && (!errors.Is(m.Err, syscall.ECONNREFUSED) || !s.cfg.Refuses(ctx, m.Node)) {
			silent = append(silent, m.Node)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reported, s.reports, s.missing, s.absent = sent, result.Members, silent, fanout.Names(result.Missing)
}

// absentees returns the present and former members that have missed the latest exchange.
func (s *Service) absentees(ctx context.Context, lifts bool) (missing, stopped []string) {
	s.mu.Lock()
	absent := s.absent
	s.mu.Unlock()
	return s.splitStopped(ctx, absent, lifts)
}

// splitStopped finds the members that neither run nor hold jobs. One with jobs stays missing: it asks for the records
// when it starts, but runs those jobs if no peer responds. A node or a region that was taken over may only be cut off
// and still send, so it is missing too, unless the change only lifts a pause or a limit.
func (s *Service) splitStopped(ctx context.Context, names []string, lifts bool) (missing, stopped []string) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	refuses := make([]bool, len(names))
	var probing sync.WaitGroup
	for i, name := range names {
		probing.Go(func() { refuses[i] = s.cfg.Refuses != nil && s.cfg.Refuses(ctx, name) })
	}
	probing.Wait()
	for i, name := range names {
		if refuses[i] && !s.cfg.MayReturnWithWork(name) {
			stopped = append(stopped, name)
		} else if !lifts || !s.cfg.TakenOver(name) {
			missing = append(missing, name)
		}
	}
	return missing, stopped
}

// serveReport responds once the records are in effect.
func (s *Service) serveReport(ctx context.Context, _ report) (report, error) {
	if err := s.follow(ctx, reportTimeout); err != nil {
		return report{}, err
	}
	rs, response := s.current(), report{InFlight: make(map[string]int)}
	for _, b := range s.members(rs) {
		if rs.paused(b) {
			response.InFlight[b.key().String()] = s.draining(b, rs)
		}
	}
	return response, nil
}
