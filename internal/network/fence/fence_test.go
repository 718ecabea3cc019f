package fence

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"testing"
)

var testNetwork = Network{
	LookupIP: func(_ context.Context, host string) ([]netip.Addr, error) {
		ip, found := map[string]string{
			"localhost": "127.0.0.1", "gpu.test": "10.0.0.7", "alias.test": "10.0.0.7", "site.test": "203.0.113.1",
		}[host]
		if !found {
			return nil, &net.DNSError{IsNotFound: host != "flaky.test"}
		}
		return []netip.Addr{netip.MustParseAddr(ip)}, nil
	},
	InterfaceAddrs: func() ([]net.Addr, error) {
		return []net.Addr{&net.IPNet{IP: net.IPv4(192, 168, 1, 2), Mask: net.CIDRMask(24, 32)}}, nil
	},
}

func TestFenceBlocksExactlyTheBackends(t *testing.T) {
	for _, tt := range []struct {
		backend     string
		hasKey      bool
		address, ip string
		blocked     bool
	}{
		{"http://gpu.test:8000/v1", true, "other.test:8000", "10.0.0.7", true},
		{"http://gpu.test:8000", true, "other.test:08000", "::ffff:10.0.0.7", true},
		{"http://gpu.test:8000", false, "gpu.test:9000", "10.0.0.7", false},
		{"http://gpu.test:8000", false, "other.test:8000", "10.0.0.8", false},
		{"http://100.64.0.1", true, "other.test:80", "100.64.0.1", true},
		{"http://localhost:11434", false, "127.0.0.2:11434", "127.0.0.2", true},
		{"http://localhost:11434", false, "[::1]:11434", "::1", true},
		{"http://localhost:11434", true, "laptop.test:11434", "192.168.1.2", true},
		{"http://localhost:11434", false, "other.test:11434", "192.168.1.3", false},
		{"https://site.test", false, "SITE.test.:443", "203.0.113.2", true},
		{"https://site.test", false, "203.0.113.1:443", "203.0.113.1", true},
		{"https://site.test", false, "neighbour.test:443", "203.0.113.1", false},
		{"https://site.test", true, "site.test:443", "203.0.113.1", false},
		{"http://site.test:8000", false, "other.test:8000", "203.0.113.1", true},
		{"https://api.openai.com", false, "api.openai.com:443", "10.0.0.1", false},
		{"http://gone.test", false, "other.test:80", "10.0.0.8", false},
		{"http://flaky.test", false, "other.test:80", "10.0.0.8", true},
		{"http://flaky.test", false, "other.test:80", "203.0.113.1", false},
	} {
		f := New(testNetwork, []Backend{{Route: "r", URL: tt.backend, HasKey: tt.hasKey}})
		err := cmp.Or(f.CheckName(tt.address), f.CheckResolved(t.Context(), tt.address, netip.MustParseAddr(tt.ip)))
		if (err != nil) != tt.blocked {
			t.Errorf("%+v: got %v", tt, err)
		}
	}
}

func TestProxiedNameIsResolvedIfPossible(t *testing.T) {
	f := New(testNetwork, []Backend{{Route: "r", URL: "http://gpu.test"}})
	if _, blocked := errors.AsType[*Error](f.CheckProxied(t.Context(), "alias.test:80")); !blocked {
		t.Error("another name of the backend is allowed")
	}
	if err := f.CheckProxied(t.Context(), "flaky.test:80"); err != nil {
		t.Error(err)
	}
}
