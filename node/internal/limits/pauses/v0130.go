package pauses

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
)

// v0.13.0 has no table. Its messages carry all records, in the format of former.go, and have other paths.
const (
	reportPathV0130    = "/internal/cluster/pauses"
	regionPathV0130    = "/internal/regions/pauses"
	broadcastPathV0130 = "/internal/targets/override"
	// intervalV0130 is how often the node repeats the records, in case either side has missed one.
	intervalV0130 = 5 * time.Second
)

type reportV0130 struct {
	report
	Records    formerRecords `cbor:"1,keyasint"`
	Uninformed bool          `cbor:"3,keyasint,omitempty"` // the responder has just started too
}

type regionMessageV0130 struct {
	regionMessage
	Records formerRecords `cbor:"5,keyasint,omitempty"`
}

type broadcastV0130 struct {
	broadcast
	Records formerRecords `cbor:"5,keyasint,omitempty"`
}

// BridgeV0130 exchanges pauses and limits with the nodes of v0.13.0.
type BridgeV0130 struct {
	s     *Service
	next  link
	peers fleetstate.PeersV0130
}

// NewBridgeV0130 adds the bridge to a Service that does not run yet.
func NewBridgeV0130(s *Service, peers fleetstate.PeersV0130) *BridgeV0130 {
	b := &BridgeV0130{s: s, next: s.link, peers: peers}
	s.link = b
	s.cfg.Table.CatchUpWithV0130(func(ctx context.Context, scope fanout.Scope, id string) (informed bool, err error) {
		ctx, cancel := context.WithTimeout(ctx, reportTimeout)
		defer cancel()
		return b.exchange(ctx, peer{scope, id})
	})
	return b
}

// export returns the records for a member if scope is Region, and otherwise those for another region.
func (b *BridgeV0130) export(scope fanout.Scope) formerRecords {
	rs, all := b.s.current(), make(formerRecords)
	for name, o := range rs.limits {
		if in, shared := map[fanout.Scope]string{fanout.Region: name.Region, fanout.Fleet: allRegions}[name.Scope]; shared {
			all[fmt.Sprintf(formerLimit, in, name.Host, o.RPS, o.MaxConcurrent, o.LimitsUntil)] = formerRecord{At: o.SetAt}
		}
	}
	for in, r := range rs.hosts {
		all[in.Host+formerInRegion+in.Region] = formerRecord{r.Paused, r.At}
	}
	if scope != fanout.Region {
		return all
	}
	add := func(k key, r record) {
		all[k.String()] = formerRecord{r.Paused, r.At}
		if r.ForFleet {
			all[k.String()+formerFleetSuffix] = all[k.String()]
		}
	}
	for k, r := range rs.backends {
		add(k, r)
	}
	for _, backend := range b.s.cfg.Pools.Members() {
		if r := rs.atServer(backend.key(), backend.server()); r.At > rs.backends[backend.key()].At {
			add(backend.key(), r)
		}
	}
	return all
}

func (b *BridgeV0130) merge(records formerRecords) { b.s.cfg.Table.Merge(b.s.convert(records)...) }

// exchange exchanges the records with a peer, and reports whether that had caught up.
func (b *BridgeV0130) exchange(ctx context.Context, p peer) (informed bool, err error) {
	if p.scope == fanout.Fleet {
		_, err = b.askRegion(ctx, p.id, regionMessage{})
		return true, err
	}
	response, err := b.askMember(ctx, p.id)
	return !response.Uninformed, err
}

func (b *BridgeV0130) askMember(ctx context.Context, id string) (reportV0130, error) {
	response, err := exchange.Send(ctx, b.s.cfg.Peers, id, reportPathV0130, reportV0130{Records: b.export(fanout.Region)})
	b.merge(response.Records)
	return response, err
}

func (b *BridgeV0130) askRegion(ctx context.Context, name string, request regionMessage) (regionMessage, error) {
	response, err := exchange.Send(ctx, b.s.cfg.Regions, name, regionPathV0130,
		regionMessageV0130{request, b.export(fanout.Fleet)})
	b.merge(response.Records)
	return response.regionMessage, err
}

func (b *BridgeV0130) member(ctx context.Context, id string) (report, error) {
	if !b.peers.LacksTable(fanout.Region, id) {
		return b.next.member(ctx, id)
	}
	response, err := b.askMember(ctx, id)
	return response.report, err
}

func (b *BridgeV0130) region(ctx context.Context, name string, request regionMessage) (regionMessage, error) {
	if !b.peers.LacksTable(fanout.Fleet, name) {
		return b.next.region(ctx, name, request)
	}
	return b.askRegion(ctx, name, request)
}

func (b *BridgeV0130) broadcast(ctx context.Context, id string, request broadcast) (broadcast, error) {
	to := request.receiver(id)
	if !b.peers.LacksTable(to.scope, id) {
		return b.next.broadcast(ctx, id, request)
	}
	response, err := exchange.Send(ctx, b.s.via(to), id, broadcastPathV0130, broadcastV0130{request, b.export(to.scope)})
	return response.broadcast, err
}

// Routes returns the routes that v0.13.0 calls.
func (b *BridgeV0130) Routes() (routes []mux.Route) {
	if b.s.cfg.Peers != nil {
		routes = append(routes, peerRoute(reportPathV0130, b.serveReport))
	}
	if b.s.cfg.Regions != nil {
		routes = append(routes, peerRoute(regionPathV0130, b.serveRegion))
	}
	return append(routes, peerRoute(broadcastPathV0130, b.serveBroadcast))
}

func (b *BridgeV0130) serveReport(ctx context.Context, request reportV0130) (reportV0130, error) {
	b.merge(request.Records)
	response, err := b.s.serveReport(ctx, request.report)
	uninformed := !chans.Poll(b.s.joined) || b.s.cfg.Table.Wait() != fleetstate.NoWait
	return reportV0130{response, b.export(fanout.Region), uninformed}, err
}

func (b *BridgeV0130) serveRegion(ctx context.Context, request regionMessageV0130) (regionMessageV0130, error) {
	b.merge(request.Records)
	response, err := b.s.serveRegion(ctx, request.regionMessage)
	return regionMessageV0130{response, b.export(fanout.Fleet)}, err
}

func (b *BridgeV0130) serveBroadcast(ctx context.Context, request broadcastV0130) (broadcastV0130, error) {
	b.merge(request.Records)
	response, err := b.s.serveBroadcast(ctx, request.broadcast)
	return broadcastV0130{broadcast: response}, err
}

// Run exchanges the records after each change and in each intervalV0130, until ctx ends.
func (b *BridgeV0130) Run(ctx context.Context) error {
	type sent struct {
		records *records
		at      time.Time
	}
	hasRecords := func() bool {
		rs := b.s.current()
		return len(rs.backends)+len(rs.hosts)+len(rs.servers)+len(rs.limits) > 0
	}
	var running sync.WaitGroup
	defer running.Wait()
	for _, scope := range []fanout.Scope{fanout.Region, fanout.Fleet} {
		rounds := &exchange.Rounds[sent]{Peers: b.peers.In(scope), Enabled: hasRecords}
		rounds.Update = func(ctx context.Context, id string, last *sent) {
			next := sent{b.s.current(), time.Now()}
			if next.records == last.records && next.at.Sub(last.at) < intervalV0130 {
				return
			}
			ctx, cancel := context.WithTimeout(ctx, intervalV0130)
			defer cancel()
			if _, err := b.exchange(ctx, peer{scope, id}); err == nil {
				*last = next
			}
		}
		running.Go(func() { _ = rounds.Run(ctx) }) // it returns nil
	}
	return nil
}
