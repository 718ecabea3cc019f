package fly

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"net/url"
	"slices"

	flygo "github.com/superfly/fly-go"
	"github.com/superfly/fly-go/flaps"
	"github.com/superfly/fly-go/tokens"

	"github.com/aquifer-fleet/aquifer/internal/display"
	"github.com/aquifer-fleet/aquifer/redirect"
)

// DefaultAPIURL is the address of the Machines API inside Fly.io's private network.
const DefaultAPIURL = "http://_api.internal:4280"

// MachinesConfig configures a Machines provider. App, Token, Port and Transport are required.
type MachinesConfig struct {
	App string
	// Token is a Fly.io token that may list the app's Machines.
	Token string
	// Only lists the regions to use. If it is empty, all regions that have a Machine are used.
	Only []string
	// ProcessGroup restricts the Machines to one process group. Empty means all.
	ProcessGroup string
	// Port is the port that the nodes listen on.
	Port uint16
	// APIURL is the base URL of the Machines API. The default is DefaultAPIURL.
	APIURL    string
	Transport http.RoundTripper
}

// Machines is a redirect.Provider that lists an app's Machines. A region whose Machines are all stopped or suspended is asleep.
type Machines struct {
	cfg    MachinesConfig
	client *flaps.Client
}

// NewMachines returns a provider. It sends no request.
func NewMachines(c MachinesConfig) (*Machines, error) {
	base, err := url.Parse(cmp.Or(c.APIURL, DefaultAPIURL))
	if err != nil {
		return nil, fmt.Errorf("the Machines API must have a valid URL, got %q", display.URL(c.APIURL))
	}
	client, err := flaps.NewWithOptions(context.Background(), flaps.NewClientOpts{
		UserAgent: "aquifer", Tokens: tokens.Parse(c.Token), Transport: rebase{base, c.Transport},
	})
	if err != nil {
		return nil, err
	}
	return &Machines{cfg: c, client: client}, nil
}

// Regions implements redirect.Provider.
func (m *Machines) Regions(ctx context.Context) ([]redirect.Region, error) {
	machines, err := m.client.ListActive(ctx, m.cfg.App)
	if apiErr, ok := errors.AsType[*flaps.FlapsError](err); ok {
		return nil, fmt.Errorf("the Machines API returned %d for app %s: %w", apiErr.ResponseStatusCode, m.cfg.App, apiErr)
	}
	if err != nil {
		return nil, err
	}
	urls := make(map[string][]string)
	for _, name := range m.cfg.Only {
		urls[name] = nil
	}
	for _, machine := range machines {
		if !m.wanted(machine) {
			continue
		}
		started := urls[machine.Region]
		if addr, err := netip.ParseAddr(machine.PrivateIP); err == nil && machine.State == flygo.MachineStateStarted {
			started = append(started, nodeURL(addr, m.cfg.Port))
		}
		urls[machine.Region] = started
	}
	var regions []redirect.Region
	for _, name := range slices.Sorted(maps.Keys(urls)) {
		slices.Sort(urls[name])
		regions = append(regions, redirect.Region{Name: name, URLs: urls[name]})
	}
	return regions, nil
}

func (m *Machines) wanted(machine *flygo.Machine) bool {
	return redirect.CheckName(machine.Region) == nil &&
		(len(m.cfg.Only) == 0 || slices.Contains(m.cfg.Only, machine.Region)) &&
		(m.cfg.ProcessGroup == "" || machine.HasProcessGroup(m.cfg.ProcessGroup))
}

// rebase sends every request to one base URL. fly-go has no option for it and reads its own from the process environment.
type rebase struct {
	base *url.URL
	next http.RoundTripper
}

func (b rebase) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.URL.Scheme, r.URL.Host, r.Host = b.base.Scheme, b.base.Host, ""
	return b.next.RoundTrip(r)
}
