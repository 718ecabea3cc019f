package sessions

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/bits"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/peers/membership"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/outbound"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

// pass is the result of one attempt to move the transcripts that belong elsewhere.
type pass struct {
	moved, left           int
	inDoubt, hasReceivers bool
	merging               bool // a merge has made progress, so the next pass may move more
	listTime              time.Duration
}

func (s *Service) pass(ctx context.Context) (p pass, _ error) {
	select {
	case s.moving <- struct{}{}:
		defer func() { <-s.moving }()
	case <-ctx.Done():
		return p, ctx.Err()
	}
	if err := s.awaitSettled(ctx); err != nil {
		return p, err
	}
	if err := s.receiving.Acquire(ctx, math.MaxInt64); err != nil {
		return p, err
	}
	began := time.Now()
	s.receiving.Release(math.MaxInt64)
	all, err := s.Store.List(ctx)
	p.left, p.listTime = len(all), min(time.Since(began), time.Duration(len(all))*time.Millisecond) // a stalled disk is no long list
	if !s.leaving() {
		ids := s.memberIDs()
		all = slices.DeleteFunc(all, func(c transcriptmove.Copy) bool {
			return c.OfferedTo == "" && (c.InUse || c.Session == "" || s.homeAmong(ids, c.Session) == s.NodeID)
		})
	}
	if len(all) == 0 {
		return p, err
	}
	s.sortByUrgency(all)
	var sending sync.WaitGroup
	var moved atomic.Int64
	var merging atomic.Bool
	for to, list := range s.assign(&p, all) {
		sending.Go(func() {
			sent, refused := s.send(ctx, to, list, max(passTime, 2*p.listTime))
			moved.Add(int64(sent))
			if !s.leaving() {
				return // both transcripts can stay, and their clients keep their cursors
			}
			dropped, progress := s.mergeRefused(ctx, to, refused)
			moved.Add(int64(dropped))
			merging.CompareAndSwap(false, progress)
		})
	}
	sending.Wait()
	p.merging = merging.Load()
	p.moved = int(moved.Load())
	p.left -= p.moved
	return p, nil
}

// sortByUrgency puts the transcripts first that an earlier pass has found in use, because their clients are reconnecting, and then
// the recent ones. Those of a similar age stay in the order of their keys, in which they are much faster to read.
func (s *Service) sortByUrgency(all []transcriptmove.Copy) {
	now, used := time.Now(), make(map[transcript.Key]bool)
	for _, c := range all {
		if c.InUse || s.wasInUse[c.Key] {
			used[c.Key] = true
		}
	}
	s.wasInUse = used
	rank := func(c transcriptmove.Copy) int {
		if used[c.Key] {
			return -1
		}
		return bits.Len(uint(now.Sub(time.UnixMilli(c.Updated)).Abs() / time.Minute))
	}
	slices.SortStableFunc(all, func(a, b transcriptmove.Copy) int { return rank(a) - rank(b) })
}

// assign returns the transcripts for each receiver. One in another region has the name region=node.
func (s *Service) assign(p *pass, all []transcriptmove.Copy) map[string][]transcriptmove.Position {
	prefix, receivers := s.receivers()
	p.hasReceivers = len(receivers) > 0
	lists := make(map[string][]transcriptmove.Position)
	for _, c := range all {
		to := c.OfferedTo
		if to == "" && !c.InUse && p.hasReceivers {
			to = prefix + s.homeAmong(receivers, c.Session)
		}
		if to != "" && to != s.NodeID {
			lists[to] = append(lists[to], transcriptmove.Position{Key: c.Key})
		}
		p.inDoubt = p.inDoubt || c.OfferedTo != ""
	}
	return lists
}

// receivers returns the nodes that take transcripts now, which include this one unless it is leaving.
func (s *Service) receivers() (prefix string, ids []string) {
	if region := s.Regions.DrainedTo(); region != "" {
		return region + membership.RegionSeparator, s.regions.search()[region].Receivers
	}
	ids = s.members.search().where(func(a answer) bool { return len(a.Receivers) > 0 })
	if !s.leaving() {
		ids = append(ids, s.NodeID)
	}
	return "", ids
}

// send moves transcripts to one receiver for about the given time, or until a request fails. It returns their number,
// and those that the receiver has refused.
func (s *Service) send(
	ctx context.Context, to string, list []transcriptmove.Position, limit time.Duration,
) (moved int, refused []transcript.Key) {
	if _, err := s.post(ctx, to, nil, memberTimeout); err != nil { // an offer to a node that is down would be in doubt
		return 0, nil
	}
	repeated := make(map[transcript.Key]bool)
	for deadline := time.Now().Add(limit); len(list) > 0; {
		parts, rest, err := s.Store.Offer(ctx, to, list)
		if err != nil || len(parts) == 0 {
			break
		}
		stored, err := s.post(ctx, to, parts, sendTimeout)
		outcomes := outcomesOf(parts, stored, outbound.Unsent(err), repeated)
		if err = errors.Join(err, s.Store.Settle(context.WithoutCancel(ctx), outcomes)); err != nil {
			s.Logger.Warn("transcripts were not handed over and will be retried", "to", to, "error", err)
			break
		}
		for key, stored := range outcomes {
			if stored {
				moved++
			} else {
				refused = append(refused, key)
			}
		}
		if list = rest; len(list) > 0 && time.Now().After(deadline) {
			list = slices.DeleteFunc(list[:1], func(p transcriptmove.Position) bool { return p.From == nil }) // finish only what is begun
		}
	}
	return moved, refused
}

// outcomesOf returns the offers that a response settles. stored is nil if there was none. repeated collects the transcripts that the
// receiver may have from an earlier offer.
func outcomesOf(parts []transcriptmove.Part, stored []bool, unsent bool, repeated map[transcript.Key]bool) map[transcript.Key]bool {
	outcomes := make(map[transcript.Key]bool)
	for i, part := range parts {
		repeated[part.Key] = repeated[part.Key] || part.Repeated
		mayHaveArrived := repeated[part.Key] || part.Last() && !unsent
		switch {
		case stored == nil && !mayHaveArrived:
			outcomes[part.Key] = false
		case i < len(stored) && (part.Last() || !stored[i]):
			outcomes[part.Key] = stored[i]
		}
	}
	return outcomes
}

func (s *Service) post(ctx context.Context, to string, parts []transcriptmove.Part, timeout time.Duration) (stored []bool, _ error) {
	response, err := s.request(ctx, to, moveMessage{Parts: parts}, timeout)
	if err != nil {
		return nil, err
	}
	if len(response.Stored) != len(parts) {
		return nil, fmt.Errorf("the response has %d outcomes for %d parts", len(response.Stored), len(parts))
	}
	return response.Stored, nil
}

// request sends a message to a receiver, which it addresses.
func (s *Service) request(ctx context.Context, to string, m moveMessage, timeout time.Duration) (moveMessage, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var peers Peers = s.Regions
	place, node, otherRegion := strings.Cut(to, membership.RegionSeparator)
	if !otherRegion {
		peers, node = s.Members, to
	}
	m.To = node
	return exchange.Send(ctx, peers, place, movePath, m)
}
