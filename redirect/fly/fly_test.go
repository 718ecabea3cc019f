package fly_test

import (
	"net/http"
	"net/netip"
	"reflect"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/testkit/flytest"
	"github.com/aquifer-fleet/aquifer/redirect"
	"github.com/aquifer-fleet/aquifer/redirect/fly"
)

func machine(region, state, addr string) flytest.Machine {
	return flytest.Machine{ID: addr, Region: region, State: state, Addr: netip.MustParseAddr(addr), ProcessGroup: "app"}
}

func start(t *testing.T, machines ...flytest.Machine) *flytest.Platform {
	t.Helper()
	p, err := flytest.Start("shop", "fm2_token", machines...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := p.Close(); err != nil {
			t.Error(err)
		}
	})
	return p
}

func machines(t *testing.T, p *flytest.Platform, edit func(*fly.MachinesConfig)) *fly.Machines {
	t.Helper()
	c := fly.MachinesConfig{App: "shop", Token: "FlyV1 fm2_token", Port: 8080, APIURL: p.APIURL, Transport: &http.Transport{DisableKeepAlives: true}}
	edit(&c)
	m, err := fly.NewMachines(c)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func providers(t *testing.T, p *flytest.Platform, app string, only ...string) map[string]redirect.Provider {
	return map[string]redirect.Provider{
		"dns":      fly.DNS{App: app, Only: only, Port: 8080, Server: p.DNSServer},
		"machines": machines(t, p, func(c *fly.MachinesConfig) { c.App, c.Only = app, only }),
	}
}

func TestOnlyStartedMachinesAreNodes(t *testing.T) {
	p := start(t,
		machine("ams", "started", "fdaa::b"), machine("ams", "started", "fdaa::a"), machine("ams", "stopped", "fdaa::c"),
		machine("iad", "stopped", "fdaa::d"), machine("iad", "suspended", "fdaa::e"), machine("syd", "destroyed", "fdaa::f"))
	ams := redirect.Region{Name: "ams", URLs: []string{"http://[fdaa::a]:8080", "http://[fdaa::b]:8080"}}
	for _, c := range []struct {
		only []string
		want []redirect.Region
	}{
		{nil, []redirect.Region{ams, {Name: "iad"}}},
		{[]string{"ams", "nrt"}, []redirect.Region{ams, {Name: "nrt"}}},
	} {
		for name, provider := range providers(t, p, "shop", c.only...) {
			if got, err := provider.Regions(t.Context()); err != nil || !reflect.DeepEqual(got, c.want) {
				t.Errorf("%s with %v: got %v, %v; want %v", name, c.only, got, err, c.want)
			}
		}
	}
}

func TestDNSReadsRegionsTooLargeForUDP(t *testing.T) {
	var many []flytest.Machine
	for addr := netip.MustParseAddr("fdaa::1"); len(many) < 60; addr = addr.Next() {
		many = append(many, machine("ams", "started", addr.String()))
	}
	got, err := fly.DNS{App: "shop", Port: 8080, Server: start(t, many...).DNSServer}.Regions(t.Context())
	if err != nil || len(got) != 1 || len(got[0].URLs) != len(many) {
		t.Errorf("got %v, %v; want %d nodes", got, err, len(many))
	}
}

func TestMachinesOfOtherProcessGroupsAreIgnored(t *testing.T) {
	worker := machine("iad", "started", "fdaa::b")
	worker.ProcessGroup = "worker"
	p := start(t, machine("ams", "started", "fdaa::a"), worker)
	got, err := machines(t, p, func(c *fly.MachinesConfig) { c.ProcessGroup = "app" }).Regions(t.Context())
	if err != nil || len(got) != 1 || got[0].Name != "ams" {
		t.Errorf("got %v, %v; want ams alone", got, err)
	}
}

func TestPlatformErrorsAreNotSleepingRegions(t *testing.T) {
	p := start(t, machine("ams", "started", "fdaa::a"))
	wantError := func(provider redirect.Provider, text string) {
		t.Helper()
		if _, err := provider.Regions(t.Context()); err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("got %v, want an error with %q", err, text)
		}
	}
	wantError(providers(t, p, "typo")["dns"], "check FLY_APP_NAME")
	wantError(providers(t, p, "typo")["machines"], "returned 404 for app typo")
	wantError(machines(t, p, func(c *fly.MachinesConfig) { c.Token = "wrong" }), "returned 401")
	p.SetFailing(true)
	wantError(providers(t, p, "shop", "ams")["dns"], "SERVFAIL")
	wantError(providers(t, p, "shop", "ams")["machines"], "returned 429")
}
