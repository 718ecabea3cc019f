package node

import (
	"context"
	"errors"
	"net/http"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/api"
	"github.com/aquifer-fleet/aquifer/node/egress"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/failover"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/hop"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/outbound"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/pebblestore"
	"github.com/aquifer-fleet/aquifer/redirect"
	"github.com/aquifer-fleet/aquifer/redirect/fly"
)

// hopMargin is what a hop may take beyond the remote direct attempt: connecting, a forward to the tenant's owner, a wait
// for a shared claim, and storing the job.
const hopMargin = 4 * time.Second

var errNoPins = errors.New("regions are configured, but the store from Deps.OpenStore does not implement redirect.Pins")

// addRegions registers the redirection of /proxy requests and of routes' calls to other regions, if any are configured.
func (n *Node) addRegions(ctx context.Context, p *parts) error {
	c := n.cfg.Regions
	if !c.enabled() {
		return nil
	}
	signer, err := cluster.NewSeal(n.cfg.memberID(), n.cfg.Cluster.PeerSecret...)
	if err != nil {
		return err
	}
	pins, err := pinsOf(p.local)
	if err != nil {
		return err
	}
	records, _ := p.local.(store.KeyValues)
	if p.regionMoves, err = failover.LoadRecords(ctx, records); err != nil {
		return err
	}
	// Other regions are usually at private addresses, which AQUIFER_EGRESS may forbid to jobs.
	peers, err := egress.New(egress.Config{Dial: n.deps.Dial, LookupIP: n.followIP})
	if err != nil {
		return err
	}
	p.pins, p.regionClient, p.regionSigner = pins, peers, signer
	if p.regions, err = n.newRegionRouter(p, peers, signer, pins); err != nil {
		peers.Close()
		return err
	}
	p.pools.SetRegions(c.Self, hop.NewClient(p.regions, n.deps.Registry))
	p.register(feature{name: "regions as backends", run: func(ctx context.Context) error { p.pools.FollowRegions(ctx); return nil }})
	f := feature{
		name:      "regions",
		configure: func(a *api.Config) { a.Regions, a.Region = p.regions, c.Self },
		run:       func(ctx context.Context) error { return n.runRegions(ctx, p.regions, pins) },
		close:     peers.Close,
	}
	if !n.cfg.Cluster.Enabled { // A cluster verifies signatures and logs the warning itself.
		if !signer.Enforced() {
			n.deps.Logger.Warn("AQUIFER_PEER_SECRET is not set: any client can pose as a node of another region")
		}
		f.wrap = func(next http.Handler) http.Handler {
			return cluster.NewGate(next, cluster.GateConfig{
				Seal: signer, MaxBodyBytes: n.cfg.peerBodyBytes(), Logger: n.deps.Logger, Registerer: n.deps.Registry,
			})
		}
	}
	p.register(f)
	return nil
}

// otherRegions returns the other regions as the peers of an exchange.
func (p *parts) otherRegions() exchange.Peers {
	if p.regions == nil {
		return exchange.None{}
	}
	return exchange.Regions{Router: p.regions}
}

// pinsOf returns the part of s that records which region has the job of an idempotency key.
func pinsOf(s store.Store) (redirect.Pins, error) {
	switch s := s.(type) {
	case *pebblestore.Store:
		return pebblestore.NewPins(s), nil
	case redirect.Pins:
		return s, nil
	default:
		return nil, errNoPins
	}
}

func (n *Node) newRegionRouter(p *parts, peers *egress.Client, signer cluster.Seal, pins redirect.Pins) (*redirect.Router, error) {
	provider, err := n.newRegionProvider(peers)
	if err != nil {
		return nil, err
	}
	p.listing.Provider = provider
	c := n.cfg.Regions
	return redirect.New(redirect.Config{
		Self: c.Self, NodeID: n.cfg.memberID(), Provider: &p.listing, ProviderName: c.provider(), Pins: pins, Seal: signer, Dial: peers.Dial,
		PollInterval: seconds(c.PollSeconds), HopTimeout: n.cfg.Proxy.DirectTimeout() + hopMargin, MaxRegions: c.MaxHops,
		GateCooldown: seconds(c.GateCooldownSeconds), RetryAfter: seconds(c.RetryAfterSeconds),
		PinTTL: n.cfg.QueuedTTL() + max(n.cfg.FailedTTL(), n.cfg.CompletedTTL()), CompletedPinTTL: n.cfg.CompletedTTL(),
		SharedIdempotency: n.cfg.claimsKeys(), Successor: p.regionMoves.Successor, Retired: p.regionMoves.Retired,
		Changed: p.pools.RegionsChanged, WrapTransport: p.tracer.PeerTransport("hop"), Logger: n.deps.Logger, Registerer: n.deps.Registry,
	})
}

func (n *Node) newRegionProvider(peers *egress.Client) (redirect.Provider, error) {
	c, port := n.cfg.Regions, uint16(n.cfg.Port)
	switch c.provider() {
	case regionsFlyDNS:
		return fly.DNS{App: c.FlyApp, Only: c.FlyRegions, Port: port, Server: c.dnsServer()}, nil
	case regionsFlyMachines:
		return fly.NewMachines(fly.MachinesConfig{
			App: c.FlyApp, Token: c.FlyAPIToken, Only: c.FlyRegions, ProcessGroup: c.FlyProcessGroup, Port: port,
			APIURL: c.FlyAPIURL, Transport: outbound.Transport{Client: peers},
		})
	default:
		return redirect.ParseStatic(c.Static)
	}
}

// runRegions probes the regions and removes expired pins from the Pebble store until ctx ends. Other stores remove their own.
func (n *Node) runRegions(ctx context.Context, router *redirect.Router, pins redirect.Pins) error {
	var group errgroup.Group
	group.Go(func() error { return router.Run(ctx) })
	if pins, ok := pins.(*pebblestore.Pins); ok {
		for ctxtime.Sleep(ctx, time.Minute) {
			if _, err := pins.Expire(ctx, time.Now()); err != nil && ctx.Err() == nil {
				n.deps.Logger.Warn("could not remove expired redirect pins", "error", err)
			}
		}
	}
	return group.Wait()
}
