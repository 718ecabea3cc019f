package node

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/redirect"
)

// The values of AQUIFER_REGION_PROVIDER.
const (
	regionsStatic      = "static"
	regionsFlyDNS      = "fly-dns"
	regionsFlyMachines = "fly-machines"
)

// RegionsConfig configures the redirect of /proxy requests to other regions. It is off unless Provider, Static or
// FlyRegions is set.
type RegionsConfig struct {
	Self                string   `section:"Regions" env:"AQUIFER_REGION" default:"FLY_REGION" doc:"Name of this node's region."`
	Provider            string   `env:"AQUIFER_REGION_PROVIDER" default:"static with AQUIFER_REGIONS, fly-dns with AQUIFER_FLY_REGIONS, else off" doc:"How the other regions are found: static, fly-dns or fly-machines. See docs/operate/regions.md."`
	Static              []string `env:"AQUIFER_REGIONS" unit:"region=URL" doc:"static: comma-separated list of the regions. Repeat a name to list several of its nodes."`
	FlyRegions          []string `env:"AQUIFER_FLY_REGIONS" unit:"regions" doc:"fly-dns and fly-machines: comma-separated regions to use. Empty means all regions of the app."`
	PollSeconds         int      `env:"AQUIFER_FLY_POLL_INTERVAL_SECONDS" envDefault:"30" unit:"s" min:"1" max:"3600" doc:"Time between two rounds of discovery and latency probes, with any provider."`
	MaxHops             int      `env:"AQUIFER_REDIRECT_MAX_HOPS" envDefault:"3" unit:"regions" min:"1" max:"16" doc:"How many other regions one request may try."`
	GateCooldownSeconds int      `env:"AQUIFER_REDIRECT_GATE_COOLDOWN_SECONDS" envDefault:"500" unit:"s" min:"0" max:"86400" doc:"How long a target's requests are not redirected after no region could serve one; 0 turns this cooldown off."`
	RetryAfterSeconds   int      `env:"AQUIFER_REDIRECT_EXHAUSTED_RETRY_AFTER_SECONDS" envDefault:"900" unit:"s" min:"1" max:"86400" doc:"Retry-After of the 429 response that is sent when no region can serve a request."`
	DNSServer           string   `env:"AQUIFER_DNS_SERVER" default:"[fdaa::3]:53" unit:"host:port" doc:"fly-dns: the DNS server for the names of the regions. The port may be left out."`
	FlyAPIURL           string   `env:"AQUIFER_FLY_API_URL" default:"http://_api.internal:4280" unit:"URL" doc:"fly-machines: base URL of the Machines API."`
	FlyAPIToken         string   `env:"FLY_API_TOKEN" secret:"true" doc:"fly-machines: a Fly.io token that may list the app's Machines."`
	FlyApp              string   `env:"FLY_APP_NAME" doc:"Name of the Fly.io app. Fly.io sets it."`
	FlyProcessGroup     string   `env:"FLY_PROCESS_GROUP" doc:"fly-machines: only Machines of this process group are nodes. Fly.io sets it."`
}

// provider returns the provider in effect, or "" if redirects are off.
func (c RegionsConfig) provider() string {
	switch {
	case c.Provider != "":
		return c.Provider
	case len(c.Static) > 0:
		return regionsStatic
	case len(c.FlyRegions) > 0:
		return regionsFlyDNS
	default:
		return ""
	}
}

func (c RegionsConfig) enabled() bool { return c.provider() != "" }

// completeRegions fills in the name of the region, and the cluster settings that follow from the Fly.io variables.
func (c *Config) completeRegions(vars map[string]string) {
	c.Regions.Provider = strings.ToLower(c.Regions.Provider)
	c.Regions.Self = cmp.Or(c.Regions.Self, c.Cluster.Region)
	c.completeFly(vars["FLY_PRIVATE_IP"])
}

// regionProblems lists the invalid settings for regions.
func (c *Config) regionProblems() []Problem {
	r := c.Regions
	if !r.enabled() {
		return nil
	}
	var list []Problem
	check := func(name string, err error) {
		if err != nil {
			list = append(list, Problem{Name: name, Err: err})
		}
	}
	if r.Self == "" {
		list = append(list, Problem{Name: "AQUIFER_REGION", Rule: "set when regions are configured, unless FLY_REGION is"})
	} else {
		check("AQUIFER_REGION", redirect.CheckName(r.Self))
	}
	if !c.Cluster.Enabled { // The cluster's rules check it otherwise.
		_, err := cluster.NewSeal(c.NodeID, c.Cluster.PeerSecret...)
		check("AQUIFER_PEER_SECRET", err)
	}
	switch r.provider() {
	case regionsStatic:
		static, err := redirect.ParseStatic(r.Static)
		if err == nil && !slices.ContainsFunc(static, func(region redirect.Region) bool { return region.Name != r.Self }) {
			err = fmt.Errorf("it must name a region other than this node's own, got %q", strings.Join(r.Static, ","))
		}
		check("AQUIFER_REGIONS", err)
		if r.Provider == "" && len(r.FlyRegions) > 0 {
			list = append(list, Problem{Name: "AQUIFER_REGION_PROVIDER", Rule: "set when both AQUIFER_REGIONS and AQUIFER_FLY_REGIONS are"})
		}
	case regionsFlyDNS, regionsFlyMachines:
		list = append(list, r.flyProblems()...)
	default:
		list = append(list, Problem{Name: "AQUIFER_REGION_PROVIDER", Rule: "one of static, fly-dns, fly-machines", Value: r.Provider})
	}
	return list
}
