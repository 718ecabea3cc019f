package egress

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// The addresses exist only in a memZone.
const oldAddress, newAddress = "10.1.0.1", "10.2.0.1"

// memZone is an in-memory network with one name. Each address has a server that responds with that address.
type memZone struct {
	tls *tls.Config

	mu      sync.Mutex
	answer  func() (address string, err error)
	delay   time.Duration // of a lookup
	hosts   map[string]*memHost
	stops   []func()
	dials   int
	lookups int
}

func (z *memZone) set(answer func() (string, error)) {
	z.mu.Lock()
	defer z.mu.Unlock()
	z.answer = answer
}

func (z *memZone) point(address string) { z.set(func() (string, error) { return address, nil }) }

func (z *memZone) counts() (dials, lookups int) {
	z.mu.Lock()
	defer z.mu.Unlock()
	return z.dials, z.lookups
}

func (z *memZone) lookup(context.Context, string) ([]netip.Addr, error) {
	z.mu.Lock()
	delay := z.delay
	z.mu.Unlock()
	time.Sleep(delay)
	z.mu.Lock()
	defer z.mu.Unlock()
	z.lookups++
	address, err := z.answer()
	if err != nil {
		return nil, err
	}
	return []netip.Addr{netip.MustParseAddr(address)}, nil
}

type addressedConn struct {
	net.Conn
	remote netip.Addr
}

func (c addressedConn) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(c.remote, 80))
}

func (z *memZone) dial(ctx context.Context, _, address string) (net.Conn, error) {
	host, _, _ := net.SplitHostPort(address)
	ip, err := netip.ParseAddr(host)
	if err != nil {
		found, err := z.lookup(ctx, host)
		if err != nil {
			return nil, err
		}
		ip = found[0]
	}
	c, err := z.hostAt(ip.String()).dial(ctx)
	return addressedConn{c, ip}, err
}

func (z *memZone) hostAt(address string) *memHost {
	z.mu.Lock()
	defer z.mu.Unlock()
	z.dials++
	if z.hosts[address] == nil {
		z.hosts[address] = newMemHost()
		z.stops = append(z.stops, z.hosts[address].serve(func(w http.ResponseWriter, r *http.Request) {
			switch r.URL.Path {
			case "/slow":
				time.Sleep(5 * time.Minute)
			case "/close":
				w.Header().Set("Connection", "close")
			}
			_, _ = w.Write([]byte(address))
		}, z.tls))
	}
	return z.hosts[address]
}

// eachZonePath runs a test over HTTP/1.1, over HTTP/2 and through a proxy with the zone's name. post returns the address that has responded.
func eachZonePath(t *testing.T, cfg Config, test func(t *testing.T, z *memZone, post func(path string) (string, error))) {
	serverTLS, clientTLS := certificate(t, "moving.test")
	for _, way := range []string{"HTTP1", "HTTP2", "proxy"} {
		t.Run(way, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				z, base, cfg := &memZone{hosts: map[string]*memHost{}}, "http://moving.test", cfg
				cfg.Dial, cfg.LookupIP, cfg.TLS = z.dial, z.lookup, clientTLS
				switch way {
				case "HTTP2":
					z.tls, base = serverTLS, "https://moving.test"
				case "proxy":
					base, cfg.Proxy = "http://behind.test", func(*url.URL) *url.URL { return &url.URL{Scheme: "http", Host: "moving.test"} }
				}
				c := client(t, cfg)
				z.point(oldAddress)
				test(t, z, func(path string) (string, error) {
					r := request("POST", base+path, "x")
					if path == "/safe" { // over HTTP/1.1, a POST avoids a connection that has long been idle
						r = request("GET", base+path, "")
					}
					_, body, err := fetch(t.Context(), c, r)
					return body, err
				})
				for _, stop := range z.stops {
					stop()
				}
			})
		})
	}
}

// steadily posts twice a second for a time. Every request must succeed, and at the given address unless that is "".
func steadily(t *testing.T, d time.Duration, address string, post func(string) (string, error)) {
	t.Helper()
	for start := time.Now(); time.Since(start) < d; time.Sleep(500 * time.Millisecond) {
		if got, err := post("/"); err != nil || address != "" && got != address {
			t.Errorf("after %v: got %q, %v; want %q", time.Since(start), got, err, address)
			return
		}
	}
}

func TestRequestsFollowANameWithoutBeingCut(t *testing.T) {
	eachZonePath(t, Config{}, func(t *testing.T, z *memZone, post func(string) (string, error)) {
		var slow sync.WaitGroup
		slow.Go(func() {
			if got, err := post("/slow"); got != oldAddress {
				t.Errorf("the request in flight got %q, %v", got, err)
			}
		})
		synctest.Wait()
		steadily(t, 30*time.Second, oldAddress, post)
		z.point(newAddress)
		steadily(t, 16*time.Second, "", post)
		steadily(t, 9*time.Minute, newAddress, post) // beyond the end of the slow request, and of a fallback transport
		slow.Wait()
	})
}

func TestFailedLookupKeepsTheOldAddresses(t *testing.T) {
	eachZonePath(t, Config{}, func(t *testing.T, z *memZone, post func(string) (string, error)) {
		steadily(t, time.Second, oldAddress, post)
		z.set(func() (string, error) { return "", &net.DNSError{Err: "server misbehaving", IsTemporary: true} })
		for range 3 { // each round needs a new connection
			_, _ = post("/close")
			steadily(t, 20*time.Second, oldAddress, post)
		}
		z.set(func() (string, error) { return "", &net.DNSError{Err: "no such host", IsNotFound: true} })
		steadily(t, 30*time.Second, oldAddress, post)
		_, _ = post("/close")
		synctest.Wait()
		if _, err := post("/"); failure(t, err).Cause != DNS {
			t.Errorf("a new connection to a name that does not exist: %v", err)
		}
	})
}

func TestRotatingNameCostsFewConnections(t *testing.T) {
	eachZonePath(t, Config{}, func(t *testing.T, z *memZone, post func(string) (string, error)) {
		next := netip.MustParseAddr(oldAddress)
		z.set(func() (string, error) { next = next.Next(); return next.String(), nil })
		steadily(t, time.Minute, "", post)
		if dials, _ := z.counts(); dials > 5 {
			t.Errorf("120 requests took %d connections", dials)
		}
	})
}

func TestNewAddressOfANamePassesTheGuard(t *testing.T) {
	eachZonePath(t, Config{Public: true, Allow: []string{oldAddress}}, func(t *testing.T, z *memZone, post func(string) (string, error)) {
		steadily(t, time.Second, oldAddress, post)
		z.point(newAddress)
		time.Sleep(20 * time.Second)
		got, err := post("/")
		if t.Name() == "TestNewAddressOfANamePassesTheGuard/proxy" { // the operator has chosen the proxy
			if got != newAddress {
				t.Errorf("got %q, %v", got, err)
			}
			return
		}
		if failure(t, err).Cause != Blocked {
			t.Errorf("got %v", err)
		}
		z.set(func() (string, error) { return "", &net.DNSError{Err: "timeout", IsTimeout: true} })
		if _, err := post("/"); failure(t, err).Cause != Blocked {
			t.Errorf("with the last known address: got %v", err)
		}
	})
}

func TestIdleConnectionCausesNoLookups(t *testing.T) {
	eachZonePath(t, Config{}, func(t *testing.T, z *memZone, post func(string) (string, error)) {
		for requests := 1; requests <= 3; requests++ {
			steadily(t, time.Millisecond, oldAddress, post)
			time.Sleep(time.Minute)
			if dials, lookups := z.counts(); lookups > dials+requests-1 {
				t.Errorf("%d requests took %d connections and %d lookups", requests, dials, lookups)
			}
		}
		_, before := z.counts()
		time.Sleep(time.Hour)
		if _, after := z.counts(); after != before {
			t.Errorf("%d more lookups in an hour without requests", after-before)
		}
	})
}

func TestQuietNameIsFollowedInTime(t *testing.T) {
	eachZonePath(t, Config{}, func(t *testing.T, z *memZone, post func(string) (string, error)) {
		get := func(string) (string, error) { return post("/safe") }
		from, to := oldAddress, newAddress
		for _, pause := range []time.Duration{time.Minute, 21 * time.Second, 14 * time.Second, 9 * time.Second} {
			z.point(from)
			steadily(t, time.Millisecond, from, get)
			z.point(to)
			time.Sleep(pause)
			steadily(t, 20*time.Second-pause, "", get)
			steadily(t, time.Second, to, get)
			from, to = to, from
		}
	})
}

func TestSparseCallerKeepsItsConnectionAndOutrunsASlowResolver(t *testing.T) {
	eachZonePath(t, Config{}, func(t *testing.T, z *memZone, post func(string) (string, error)) {
		for _, delay := range []time.Duration{0, 0, 3 * time.Second} {
			z.mu.Lock()
			z.delay = delay
			z.mu.Unlock()
			start := time.Now()
			_, _ = post("/safe")
			if _, err := post("/safe"); err != nil || time.Since(start) > min(delay, 50*time.Millisecond) {
				t.Errorf("with a lookup of %v, two requests took %v: %v", delay, time.Since(start), err)
			}
			time.Sleep(31 * time.Second)
		}
		if dials, _ := z.counts(); dials != 1 {
			t.Errorf("%d connections", dials)
		}
	})
}

func TestNameOfADialedConnectionStaysInUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		z, retired := &memZone{hosts: map[string]*memHost{}}, make(chan struct{})
		z.point(oldAddress)
		c, err := client(t, Config{Dial: z.dial, LookupIP: z.lookup}).Dial(t.Context(), "tcp", "moving.test:80")
		if err != nil {
			t.Fatal(err)
		}
		defer z.stops[0]()
		OnRetire(c, sync.OnceFunc(func() { close(retired) }))
		z.point(newAddress)
		select {
		case <-retired:
		case <-time.After(20 * time.Second):
			t.Error("the connection was not retired")
		}
	})
}

func TestSlowResolverGetsFewLookupsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		started := make(chan struct{}, 100)
		c := client(t, Config{MaxIdleConns: 64, LookupIP: func(context.Context, string) ([]netip.Addr, error) {
			started <- struct{}{}
			time.Sleep(time.Second)
			return nil, nil
		}})
		for range 100 {
			go c.dialer.lookUp(new(name))
		}
		synctest.Wait()
		atOnce := len(started)
		time.Sleep(time.Minute)
		if atOnce != 16 || len(started) != 100 {
			t.Errorf("%d lookups ran at once, and %d in all", atOnce, len(started))
		}
	})
}
