package failover

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/wire/protocol"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/redirect"
)

const (
	statusPath = "/internal/regions/status"
	// askTimeout bounds a small request to another node.
	askTimeout = 2 * time.Second
	// statusTTL is how long a status describes its node.
	statusTTL = 5 * time.Second
	// repeatInterval is the time between two rounds that only repeat the statuses, in case a node has missed the origins.
	repeatInterval = 30 * time.Second
)

// nodeName identifies a node in the fleet.
type nodeName struct{ Region, ID string }

// status is both the request and the response at statusPath.
type status struct {
	From    nodeName
	Origins origins
	// Silence is for how long each other region has not responded to the node.
	Silence map[string]time.Duration
	// Unheard are the regions that have not responded since the node's start. Their silence may be much longer.
	Unheard map[string]bool
	// Members are the nodes of its region that take jobs. It is empty unless the node is ready.
	Members   []cluster.Member
	HasValkey bool
	// Own is the progress of the node's drain, and Total that of its region's.
	Own, Total progress

	statusV0130
	receivedAt time.Time
}

func (s *Service) status() status {
	st := status{
		From: nodeName{s.Region, s.NodeID}, Silence: s.silence(), HasValkey: s.hasValkey(), Total: s.regionProgress(),
	}
	st.Origins = s.Records.origins.observe(st, s.Records.all())
	s.locked(func() { st.Own, st.Unheard = s.own, maps.Clone(s.unheard) })
	switch {
	case s.Ready() != nil:
	case s.Cluster != nil:
		st.Members = s.Cluster.Members()
	default:
		st.Members = []cluster.Member{{ID: s.NodeID, State: cluster.Active}}
	}
	return st
}

func (s *Service) hasValkey() bool { return s.Copies != nil && s.Copies.Contact() != 0 }

// silence returns for how long each other region has not responded. It includes those that discovery has dropped.
func (s *Service) silence() map[string]time.Duration {
	responding, now := s.Router.Responding(), time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	for region, nodes := range responding {
		if len(nodes) > 0 || s.heardAt[region].IsZero() {
			s.heardAt[region], s.unheard[region] = now, len(nodes) == 0
			delete(s.noCopies, region)
		}
	}
	silence := make(map[string]time.Duration, len(s.heardAt))
	for region, at := range s.heardAt {
		silence[region] = now.Sub(at)
	}
	return silence
}

func (s *Service) serveStatus(_ context.Context, st status) (status, error) {
	s.receive(st)
	return s.withRecordsV0130(s.status(), st.Protocol), nil
}

func (s *Service) receive(st status) {
	s.mergeRecordsV0130(st)
	s.RegionKeys.Recheck(st.From.Region) // a node sends its status when it starts, and when its members change
	s.Records.origins.observe(st, s.Records.all())
	s.mu.Lock()
	defer s.mu.Unlock()
	st.receivedAt = time.Now()
	if s.statuses[st.From] = st; st.From.Region != s.Region {
		s.heardAt[st.From.Region], s.unheard[st.From.Region] = st.receivedAt, false
	}
}

// recent returns the other nodes' statuses that have not expired, the latest first.
func (s *Service) recent() []status {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.statuses, func(_ nodeName, st status) bool { return time.Since(st.receivedAt) > statusTTL })
	return slices.SortedFunc(maps.Values(s.statuses), func(a, b status) int { return b.receivedAt.Compare(a.receivedAt) })
}

// exchangeLoop exchanges statuses when the records or the nodes have changed, and continuously while the region is drained or the
// node's lease is in doubt. A healthy fleet exchanges nothing.
func (s *Service) exchangeLoop(ctx context.Context) {
	var sent *map[string]record
	var sentTo []string
	var sentAt time.Time
	for range ctxtime.Rounds(ctx, tick) {
		s.silence()
		records, nodes := s.Records.current.Load(), s.members().PeerIDs()
		for _, node := range s.respondingNodes() {
			nodes = append(nodes, node.URL)
		}
		slices.Sort(nodes)
		changed := records != sent || !slices.Equal(nodes, sentTo)
		repeat := len(*records) > 0 && time.Since(sentAt) > repeatInterval
		if changed || repeat || s.Drained() || s.leaseInDoubt() {
			sent, sentTo, sentAt = records, nodes, time.Now()
			s.judgeContact(sentAt, s.exchange(ctx))
		}
	}
}

func (s *Service) respondingNodes() []redirect.Node {
	return slices.Concat(slices.Collect(maps.Values(s.Router.Responding()))...)
}

// exchange exchanges the records and statuses with all nodes that respond. It returns the other regions that it has
// reached.
func (s *Service) exchange(ctx context.Context) (reached map[string]bool) {
	reached, own := make(map[string]bool), s.status()
	var asking sync.WaitGroup
	for _, id := range s.members().PeerIDs() {
		asking.Go(func() {
			_ = s.exchangeWith(ctx, peer{s.members(), id, fanout.Region, s.MemberProtocol(id)}, own) // only regions count
		})
	}
	for _, node := range s.respondingNodes() {
		asking.Go(func() {
			err := s.exchangeWith(ctx, peer{oneNode{s.regions(), node}, node.Region, fanout.Fleet, node.Protocol}, own)
			if err == nil || errors.Is(err, errors.ErrUnsupported) {
				s.locked(func() { reached[node.Region] = true })
			}
		})
	}
	asking.Wait()
	return reached
}

// peer is a member, or a node of another region. scope is that of fleetstate.Table.Exchange.
type peer struct {
	via      exchange.Peers
	id       string
	scope    fanout.Scope
	protocol protocol.Version
}

// exchangeWith does not leave the records to the table's own rounds, because jobs may move only once each node has
// them.
func (s *Service) exchangeWith(ctx context.Context, p peer, own status) error {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	if p.protocol.Has(protocol.Table) {
		err := s.Records.table.Exchange(ctx, p.via, p.id, p.scope)
		switch {
		case errors.Is(err, errors.ErrUnsupported): // a load balancer has chosen a node of v0.13.0
			p.protocol = protocol.Oldest
		case err != nil:
			return err
		}
	}
	st, err := call[status](ctx, p.via, p.id, statusPath, s.withRecordsV0130(own, p.protocol))
	if err == nil {
		s.receive(st)
	}
	return err
}

// oneNode is a region whose requests all go to one of its nodes.
type oneNode struct {
	exchange.Regions
	node redirect.Node
}

func (o oneNode) Post(ctx context.Context, _, path string, body []byte) ([]byte, error) {
	return o.PostTo(ctx, o.node, path, body)
}
