package node

import (
	"cmp"
	"context"
	"math"
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/admit"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/census"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/sessions"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/websocket"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/pebblelog"
)

// lastTranscriptsTime is how long a shutdown whose time for work has ended still hands off the transcripts of its last sessions.
const lastTranscriptsTime = 2 * time.Second

// newSessionService returns the service that finds and moves Pebble transcripts. It is nil with Valkey, or without peers.
func (n *Node) newSessionService(p *parts, disk *pebblelog.Store) (*sessions.Service, *websocket.Cluster) {
	if disk == nil || p.cluster == nil && p.failover == nil {
		return nil, nil
	}
	c := sessions.Config{
		NodeID: n.cfg.memberID(), Store: disk.Mover(), Members: sessions.Alone{}, Regions: sessions.Alone{}, Logger: n.deps.Logger,
		RestartTime: seconds(n.cfg.Cluster.PruneTTLSeconds), Moves: len(n.cfg.Cluster.PeerSecret) > 0,
		Disk: func() (records, room bool) { return transcriptRoom(p.gate, disk) },
	}
	var dial websocket.DialFunc
	if p.failover != nil {
		c.Regions = sessionRegions{exchange.Regions{Router: p.regions}, p, seconds(n.cfg.WebSocket.StreamTTLSeconds)}
		dial = p.regionClient.Dial
	}
	if p.cluster != nil {
		c.Members, dial = p.cluster, p.cluster.DialPeer
	}
	service := sessions.New(c)
	if p.failover != nil {
		p.failover.Transcripts = service.DrainProgress
	}
	return service, &websocket.Cluster{Owner: service.Owner, Others: service.EarlierMembers, Dial: dial}
}

// addSessionMoves registers the service.
func (n *Node) addSessionMoves(p *parts, service *sessions.Service, server *websocket.Server) {
	grace := seconds(n.cfg.WebSocket.DrainGraceSeconds)
	endSessions := func(ctx context.Context) { server.RestartSessions(ctx, grace, time.Now().Add(extendedCallTime)) }
	p.register(feature{
		name: "transcript moves", routes: service.Routes(), run: func(ctx context.Context) error { return service.Run(ctx, endSessions) },
	})
}

// handOffTranscripts empties the store during a shutdown. closed signals that the last session has ended, which an answer can delay
// beyond the end of work. wait calls ended when nothing more moves.
func (n *Node) handOffTranscripts(work context.Context, service *sessions.Service, closed <-chan struct{}, ended func()) (wait func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(work))
	emptied := service.Stop(ctx, closed)
	return func() {
		defer ended()
		defer cancel()
		<-closed
		select {
		case <-emptied:
		case <-time.After(min(lastTranscriptsTime, n.cfg.ShutdownTimeout()/10)):
			await(work, emptied)
		}
	}
}

// transcriptsUntil returns when the last transcript on a disk expires at the latest, in Unix ms. It returns 0 if there is none.
// closed signals that the last session has ended.
func transcriptsUntil(ctx context.Context, disk *pebblelog.Store, closed <-chan struct{}) int64 {
	select {
	case <-closed:
	default:
		return math.MaxInt64
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), inventoryTimeout)
	defer cancel()
	for cursor := ""; ; {
		page, next, err := disk.List(ctx, cursor, 1)
		if len(page) > 0 || err != nil {
			return time.Now().Add(cmp.Or(disk.TTL(), census.TTL)).UnixMilli()
		}
		if cursor = next; cursor == "" {
			return 0
		}
	}
}

// transcriptRoom is sessions.Config.Disk. A tenth of the transcripts' share is kept for the node's live sessions.
func transcriptRoom(gate *admit.Gate, disk *pebblelog.Store) (records, room bool) {
	used, _ := disk.Usage()
	share := gate.View().DBMaxBytes / 2
	records = checkTranscriptDisk(gate, disk) == nil
	return records, records && (share == 0 || used < share-share/10)
}

// sessionRegions implements sessions.Regions.
type sessionRegions struct {
	exchange.Regions
	parts *parts
	ttl   time.Duration // of transcripts
}

func (g sessionRegions) PeerIDs() []string {
	return slices.DeleteFunc(g.Regions.PeerIDs(), g.parts.regionMoves.Retired)
}

func (g sessionRegions) DrainedTo() string { return g.parts.failover.DrainedTo() }

func (g sessionRegions) Moved() bool { return g.parts.regionMoves.MovedWithin(g.ttl) }

func (g sessionRegions) SocketPeer(region string) *websocket.Peer {
	nodes := g.Router.Responding()[region]
	if len(nodes) == 0 {
		return nil
	}
	return &websocket.Peer{Address: nodes[0].URL, Sign: func(r *http.Request) { g.parts.regionSigner.Sign(r, "", nil) }}
}
