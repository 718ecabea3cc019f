package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

// The proxies that the ws command compares: two baselines, a node with either transcript store, and a named route.
const (
	wsBare       = "bare"
	wsCentrifugo = "centrifugo"
	wsPebble     = "pebble"
	wsValkey     = "valkey"
	wsRoute      = "route"
)

// wsRig holds the processes of one measurement and the clients that load them.
type wsRig struct {
	load    wsLoad
	backend string // host:port
	proxy   *dispatcher
	valkey  *harness.Supervisor // nil unless the proxy records there
}

// withProxy starts a backend and the named proxy with empty data, calls measure, and cleans up.
func (c *wsCmd) withProxy(ctx context.Context, name string, measure func(*wsRig) error) error {
	return c.withRig(func(servers rig) error {
		backend, err := servers.startSelf(ctx, "ws-backend", nil)
		if err != nil {
			return err
		}
		s := &wsRig{backend: backend.Addr}
		s.proxy, err = c.startProxy(ctx, servers, s, name)
		if err != nil {
			return err
		}
		s.load.protocol = nodeProtocol{proxy: s.proxy.Addr, backend: backend.Addr, route: name == wsRoute}
		if name == wsCentrifugo {
			s.load.protocol = centrifugoProtocol{server: s.proxy.Addr, backend: backend.Addr}
		}
		defer s.load.close()
		if err := measure(s); err != nil {
			return fmt.Errorf("%s: %w\n%s", name, err, s.proxy.Process().Tail())
		}
		return nil
	})
}

func (c *wsCmd) startProxy(ctx context.Context, servers rig, s *wsRig, name string) (_ *dispatcher, err error) {
	env := map[string]string{"AQUIFER_WS_STORE": name}
	maps.Copy(env, c.env())
	setup := nodeSetup{env: env}
	var valkeyArgs []string
	if c.syncValkey {
		valkeyArgs = []string{"--appendonly", "yes", "--appendfsync", "always"}
	}
	switch name {
	case wsBare:
		return servers.startSelf(ctx, "ws-proxy", c.env())
	case wsRoute:
		delete(env, "AQUIFER_WS_STORE")
		env["AQUIFER_WS_MAX_CLIENT_CONNECTIONS"] = "1000000" // the default for routes is 1,000
		setup.targets = fmt.Sprintf("routes:\n  bench: {url: %q}\n", "http://"+s.backend)
	case wsCentrifugo:
		if err := centrifugo.check(); err != nil {
			return nil, err
		}
		if s.valkey, err = servers.startValkey(ctx, valkeyArgs...); err != nil {
			return nil, err
		}
		return centrifugo.start(ctx, servers, s.valkey.Addr)
	case wsValkey:
		s.valkey, err = servers.startValkey(ctx, valkeyArgs...)
		if errors.Is(err, harness.ErrNoValkey) {
			return nil, fmt.Errorf("%w, --stores=pebble runs without it", err)
		}
		if err != nil {
			return nil, err
		}
		env["AQUIFER_VALKEY_URL"] = "valkey://" + s.valkey.Addr
	}
	return servers.startNode(ctx, nodeName, setup)
}

// cpu returns the CPU time of the proxy and its Valkey together.
func (s *wsRig) cpu() (time.Duration, error) {
	proxy, err := s.proxy.Usage()
	if err != nil || s.valkey == nil {
		return proxy.CPU, err
	}
	valkey, err := s.valkey.Usage()
	return proxy.CPU + valkey.CPU, err
}

// wsMemory is the memory of a proxy, in bytes.
type wsMemory struct {
	rss  int64
	live int64 // heap and goroutine stacks that survive a garbage collection
}

var memStat = regexp.MustCompile(`(?m)^# (?:HeapAlloc|Stack) = (\d+)`)

// memory makes the proxy collect its garbage and returns what it then uses.
func (s *wsRig) memory(ctx context.Context) (wsMemory, error) {
	var profile string
	for range 2 { // the second collection empties each sync.Pool
		resp, err := harness.Get(ctx, "http://"+s.proxy.debug+"/debug/pprof/heap?gc=1&debug=1")
		if err != nil {
			return wsMemory{}, fmt.Errorf("heap profile: %w", err)
		}
		profile = string(resp.Body)
	}
	stats := memStat.FindAllStringSubmatch(profile, -1)
	if len(stats) != 2 {
		return wsMemory{}, errors.New("the heap profile has no memory statistics")
	}
	u, err := s.proxy.Usage()
	m := wsMemory{rss: u.RSS}
	for _, stat := range stats {
		n, _ := strconv.ParseInt(stat[1], 10, 64) // the pattern matches only digits
		m.live += n
	}
	return m, err
}
