package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/Shopify/toxiproxy/v2/stream"

	"github.com/aquifer-fleet/aquifer/internal/testkit/flytest"
	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
	"github.com/aquifer-fleet/aquifer/internal/testkit/port"
	nodeclient "github.com/aquifer-fleet/aquifer/node/client"
)

// The regions. iad discovers the others through the Machines API, ord and ams through DNS.
const (
	ord endpoint = "ord"
	iad endpoint = "iad"
	ams endpoint = "ams"
)

func allRegions() []endpoint { return []endpoint{ord, iad, ams} }

const (
	nodesPerRegion = 2
	flyApp         = "aquifer-e2e"
	flyToken       = "fm2_simulated"
	valkeyPassword = "simulated"
)

// roundTrip is the simulated latency between two regions.
func roundTrip(a, b endpoint) time.Duration {
	ms := map[[2]endpoint]int{{ord, iad}: 20, {iad, ams}: 80, {ord, ams}: 100}
	return time.Duration(ms[[2]endpoint{a, b}]+ms[[2]endpoint{b, a}]) * time.Millisecond
}

type fleetOptions struct {
	node, dir string
	// sharedClaims gives all regions one Valkey, located in iad, for their idempotency keys and WebSocket transcripts.
	sharedClaims bool
	// extraRoundTrip is added to the latency between any two regions.
	extraRoundTrip time.Duration
	// sizes is the number of nodes in each region, which is 0 or the same for all. If it is nil, all have nodesPerRegion.
	sizes map[endpoint]int
	// binaries names another binary than node for some nodes, by ID.
	binaries map[string]string
	// routes returns the routes of a node in YAML. It may be nil.
	routes func(nodeID string) string
	// deploy replaces the nodes' settings before they start. It may be nil.
	deploy func(context.Context, *regionalFleet) error
}

// regionalFleet is three regions of real nodes with a simulated Fly.io around them.
//
// Fly.io's names resolve to addresses that share one port. Region i reaches node n of region j at 127.i.j.n, where a
// proxy adds the latency between the two regions.
type regionalFleet struct {
	fleetOptions
	nodes   map[endpoint][]*member
	net     *network
	target  *regionalTarget
	http    *http.Client
	cleanup []func()
	valkey  *harness.Supervisor // nil without sharedClaims
	// valkeyAddrs has the address at which each region reaches the shared Valkey.
	valkeyAddrs map[endpoint]string
	// machines has the Machines that each region's platform lists.
	machines map[*flytest.Platform][]flytest.Machine
}

// withRegionalFleet starts a fleet, waits until all regions see each other, calls use, and stops the fleet.
func withRegionalFleet(ctx context.Context, o fleetOptions, use func(*regionalFleet) error) error {
	f := &regionalFleet{
		fleetOptions: o, nodes: make(map[endpoint][]*member), net: newNetwork(), valkeyAddrs: make(map[endpoint]string),
		machines: make(map[*flytest.Platform][]flytest.Machine),
		http:     &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 256}},
	}
	defer func() {
		f.http.CloseIdleConnections()
		for _, clean := range slices.Backward(f.cleanup) {
			clean()
		}
	}()
	if err := f.build(ctx); err != nil {
		return err
	}
	all := f.members()
	for _, m := range all {
		f.cleanup = append(f.cleanup, m.kill)
	}
	if err := inOrder(startAll(all...), f.awaitAllLive)(ctx); err != nil {
		return err
	}
	return use(f)
}

func (f *regionalFleet) members() []*member {
	return slices.Concat(f.nodes[ord], f.nodes[iad], f.nodes[ams])
}

// build starts everything but the nodes, and writes their configuration.
func (f *regionalFleet) build(ctx context.Context) (err error) {
	if f.target, err = startRegionalTarget(); err != nil {
		return err
	}
	f.cleanup = append(f.cleanup, f.target.close)
	for _, region := range allRegions() {
		if err := f.addRegion(region); err != nil {
			return err
		}
	}
	shared, err := port.Take()
	if err != nil {
		return err
	}
	for from := range allRegions() {
		if err := f.addPlatform(from, netip.MustParseAddrPort(shared).Port()); err != nil {
			return err
		}
	}
	if f.sharedClaims {
		if err := f.addValkey(ctx); err != nil {
			return err
		}
	}
	if f.deploy != nil {
		if err := f.deploy(ctx, f); err != nil {
			return err
		}
	}
	return f.heal(ctx)
}

func (f *regionalFleet) addRegion(region endpoint) error {
	size := nodesPerRegion
	if f.sizes != nil {
		size = f.sizes[region]
	}
	for n := range size {
		id := fmt.Sprint(region, "-", n+1)
		m, err := newMember(endpoint(id), cmp.Or(f.binaries[id], f.node), f.dir)
		if err != nil {
			return err
		}
		if f.routes != nil {
			if err := m.WriteConfig(f.routes(id)); err != nil {
				return err
			}
		}
		m.peers = m.Addr
		m.setDefaults("")
		m.Env["FLY_REGION"], m.Env["FLY_APP_NAME"] = string(region), flyApp
		m.Env["AQUIFER_WS_PING_INTERVAL_SECONDS"] = "1"
		m.Env["AQUIFER_TRUSTED_NETWORKS"] = "loopback"
		f.nodes[region] = append(f.nodes[region], m)
	}
	for _, m := range f.nodes[region] {
		providers()["static"](m, f.nodes[region], "")
	}
	return nil
}

// addPlatform starts the simulated Fly.io for the region with index from, and adds a proxy for each address that it advertises.
func (f *regionalFleet) addPlatform(from int, sharedPort uint16) error {
	self := allRegions()[from]
	machines := []flytest.Machine{{ID: "syd-1", Region: "syd", State: "stopped", Addr: netip.MustParseAddr("127.9.9.9")}}
	for to, region := range allRegions() {
		for n, m := range f.nodes[region] {
			addr := netip.AddrFrom4([4]byte{127, byte(from + 1), byte(to + 1), byte(n + 1)})
			machines = append(machines, flytest.Machine{ID: string(m.id), Region: string(region), State: "started", Addr: addr})
			m.proxies = append(m.proxies, &tcpProxy{
				addr: netip.AddrPortFrom(addr, sharedPort).String(), backend: m.Addr, to: region, net: f.net, identify: always(self),
			})
		}
	}
	platform, err := flytest.Start(flyApp, flyToken, machines...)
	if err != nil {
		return err
	}
	f.cleanup = append(f.cleanup, func() { _ = platform.Close() }) // The run is over.
	f.machines[platform] = machines
	for _, m := range f.nodes[self] {
		m.Env["PORT"] = fmt.Sprint(sharedPort)
		if self == iad && f.deploy == nil {
			m.Env["AQUIFER_REGION_PROVIDER"], m.Env["AQUIFER_FLY_API_URL"], m.Env["FLY_API_TOKEN"] = "fly-machines", platform.APIURL, flyToken
		} else {
			m.Env["AQUIFER_FLY_REGIONS"], m.Env["AQUIFER_DNS_SERVER"] = "ord,iad,ams,syd", platform.DNSServer
		}
	}
	return nil
}

// unlist marks a region's Machines as stopped, which removes them from DNS.
func (f *regionalFleet) unlist(region endpoint) {
	for platform, machines := range f.machines {
		for i := range machines {
			if machines[i].Region == string(region) {
				machines[i].State = "stopped"
			}
		}
		platform.SetMachines(machines...)
	}
}

func (f *regionalFleet) addValkey(ctx context.Context) error {
	db, err := harness.NewValkey(filepath.Join(f.dir, "valkey"))
	if err != nil {
		return err
	}
	for _, region := range allRegions() {
		d := &tcpProxy{backend: db.Addr, to: iad, net: f.net, identify: always(region)}
		if d.addr, err = port.Take(); err != nil {
			return err
		}
		if err := d.open(); err != nil {
			return err
		}
		f.cleanup = append(f.cleanup, d.close)
		f.valkeyAddrs[region] = d.addr
		for _, m := range f.nodes[region] {
			m.Env["AQUIFER_VALKEY_URL"], m.Env["AQUIFER_REMOTE_IDEMPOTENCY_ENABLED"] = "redis://:"+valkeyPassword+"@"+d.addr, "true"
			m.Env["AQUIFER_REMOTE_IDEMPOTENCY_TIMEOUT_MS"] = "2000"
		}
	}
	db.Args = append(db.Args, "--requirepass", valkeyPassword)
	f.valkey, f.cleanup = db, append(f.cleanup, db.Kill)
	return db.Start(ctx)
}

// eachLink calls edit for the links between different regions.
func (f *regionalFleet) eachLink(edit func(from, to endpoint, l *link) error) (err error) {
	for _, from := range allRegions() {
		for _, to := range allRegions() {
			if from != to {
				err = errors.Join(err, edit(from, to, f.net.link(from, to)))
			}
		}
	}
	return err
}

// cutOff silently drops all data between a region and the others.
func (f *regionalFleet) cutOff(region endpoint) error {
	return f.eachLink(func(from, to endpoint, l *link) error {
		if from != region && to != region {
			return nil
		}
		return errors.Join(l.toxic(stream.Upstream, "timeout", `{"timeout":0}`), l.toxic(stream.Downstream, "timeout", `{"timeout":0}`))
	})
}

// heal ends all faults, and leaves only the latency between the regions.
func (f *regionalFleet) heal(ctx context.Context) error {
	f.target.failFor()
	return f.eachLink(func(from, to endpoint, l *link) error {
		l.heal(ctx)
		oneWay := fmt.Sprintf(`{"latency":%d}`, (roundTrip(from, to)+f.extraRoundTrip).Milliseconds()/2)
		return errors.Join(l.toxic(stream.Upstream, "latency", oneWay), l.toxic(stream.Downstream, "latency", oneWay))
	})
}

// awaitAllLive waits until each node sees all nodes of the other regions as live, and syd as asleep if the fleet has it.
func (f *regionalFleet) awaitAllLive(ctx context.Context) error {
	if len(f.nodes) == 1 {
		return nil
	}
	for _, m := range f.members() {
		want := slices.Repeat([]string{fmt.Sprint("live ", len(f.members())/len(f.nodes))}, len(f.nodes)-1)
		if f.deploy == nil {
			want = append(want, "asleep 0")
		}
		err := m.Process().Await(ctx, startTimeout, func(ctx context.Context) bool {
			var view nodeclient.Regions
			err := m.read(ctx, "/regions", &view)
			var got []string
			for _, r := range view.Regions {
				got = append(got, fmt.Sprint(r.State, " ", r.LiveNodes))
			}
			return err == nil && slices.Equal(got, want)
		})
		if err != nil {
			return fmt.Errorf("wait for all regions: %w", err)
		}
	}
	return nil
}

// regionOf returns the region of a node id.
func regionOf(nodeID string) endpoint {
	region, _, _ := strings.Cut(nodeID, "-")
	return endpoint(region)
}
