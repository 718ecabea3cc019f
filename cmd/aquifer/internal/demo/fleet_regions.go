package demo

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

const nodesPerRegion = 2

// A region has a cluster of nodes, a model server, and clients behind a load balancer.
type region struct {
	name     string
	position time.Duration // the regions lie on a line, and a round trip takes the difference of two positions
	nodes    []*process
	backend  *http.Server
	failed   atomic.Bool // the backend responds with 503

	transport *http.Transport // the clients' way to the nodes
	dials     atomic.Int64
	// servedIn counts the completed calls of the region's clients by the region that served them.
	servedIn map[string]*atomic.Int64
}

func newRegions() []*region {
	regions := []*region{{name: "ams", position: 100 * time.Millisecond}, {name: "iad", position: 20 * time.Millisecond}, {name: "ord"}}
	for _, r := range regions {
		r.servedIn = make(map[string]*atomic.Int64)
		for _, other := range regions {
			r.servedIn[other.name] = new(atomic.Int64)
		}
		r.transport = &http.Transport{
			MaxIdleConnsPerHost: 16,
			DialContext:         func(ctx context.Context, _, _ string) (net.Conn, error) { return r.dial(ctx, regions) },
		}
	}
	return regions
}

func (r *region) roundTrip(to *region) time.Duration { return (r.position - to.position).Abs() }

// balancerURL is the address of a region's load balancer. Nothing listens there, because dial replaces it.
const balancerURL = "http://localhost"

// dial is a load balancer. It takes the region's running nodes in turn, or else those of the nearest region.
func (r *region) dial(ctx context.Context, all []*region) (net.Conn, error) {
	turn := int(r.dials.Add(1) % nodesPerRegion)
	nearestFirst := slices.SortedFunc(slices.Values(all), func(a, b *region) int { return cmp.Compare(r.roundTrip(a), r.roundTrip(b)) })
	for _, other := range nearestFirst {
		for _, p := range slices.Concat(other.nodes[turn:], other.nodes[:turn]) {
			if p.state.Load() == running {
				return new(net.Dialer).DialContext(ctx, "tcp", p.address)
			}
		}
	}
	return nil, errors.New("no node is running")
}

// regionHeader tells a client which backend has served its call.
const regionHeader = "X-Demo-Region"

// unlessFailed wraps the handler of the region's backend.
func (r *region) unlessFailed(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if r.failed.Load() {
			w.Header().Set("Retry-After", "1") // shows that the call has not run
			http.Error(w, "simulated outage", http.StatusServiceUnavailable)
			return
		}
		w.Header().Set(regionHeader, r.name)
		next.ServeHTTP(w, req)
	})
}

// addNodes gives each region its nodes, and returns them all. It does not start them.
func addNodes(ctx context.Context, regions []*region, command []string) (all []*process, _ error) {
	addresses, err := freeAddresses(ctx, 2*nodesPerRegion*len(regions))
	if err != nil {
		return nil, err
	}
	for _, r := range regions {
		for i := range nodesPerRegion {
			p := &process{command: command, address: addresses[0], gossip: addresses[1], spec: nodeSpec{ID: fmt.Sprintf("%s-%d", r.name, i+1)}}
			r.nodes, all, addresses = append(r.nodes, p), append(all, p), addresses[2:]
		}
	}
	return all, nil
}

// fleetYAML has the addresses of the region's model server and of the jobs' target as parameters.
const fleetYAML = `routes:
  chat:
    backends:
      - {name: %s-gpu, url: "http://%s"}
      - {regions: all, spill_after: 2s}
upstreams:
  %q: {rps: 20, max_concurrent: 16}
webhooks: {rps: 100, max_concurrent: 16}
`

// configureNodes writes each node's settings, as an operator would. target is the address of the jobs' target.
func configureNodes(regions []*region, dir, target string) {
	var fleet []string
	for _, r := range regions {
		for _, p := range r.nodes {
			fleet = append(fleet, r.name+"=http://"+p.address)
		}
	}
	shared := []string{
		"AQUIFER_REGIONS=" + strings.Join(fleet, ","), "AQUIFER_PEER_SECRET=" + rand.Text(),
		"AQUIFER_CLUSTER_ENABLED=true", "AQUIFER_CLUSTER_PROVIDER=gossip", "AQUIFER_PEBBLE_CACHE_MB=8",
		"AQUIFER_CLUSTER_GOSSIP_KEY=" + base64.StdEncoding.EncodeToString([]byte(rand.Text()[:24])),
	}
	for _, r := range regions {
		var seeds []string
		for _, p := range r.nodes {
			seeds = append(seeds, p.gossip)
		}
		for _, p := range r.nodes {
			p.spec.Dir, p.spec.RoundTrips = filepath.Join(dir, p.spec.ID), r.roundTrips(regions)
			p.spec.YAML = fmt.Sprintf(fleetYAML, r.name, r.backend.Addr, target)
			p.spec.Environ = slices.Concat(shared, []string{
				"AQUIFER_REGION=" + r.name, "AQUIFER_LISTEN=" + p.address, "AQUIFER_CLUSTER_SELF_ADDR=http://" + p.address,
				"AQUIFER_CLUSTER_GOSSIP_BIND=" + p.gossip, "AQUIFER_CLUSTER_JOIN=" + strings.Join(seeds, ","),
			})
		}
	}
}

// roundTrips returns the round trip from r to the address of each node.
func (r *region) roundTrips(regions []*region) map[string]time.Duration {
	times := make(map[string]time.Duration)
	for _, other := range regions {
		for _, p := range other.nodes {
			times[p.address] = r.roundTrip(other)
		}
	}
	return times
}
