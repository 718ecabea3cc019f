package node

import (
	"fmt"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/targets"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/settings"
)

// The types of Config.Targets, Config.Webhooks and Config.Routes. Their fields follow the YAML file, which
// docs/reference/settings.md describes.
type (
	// Targets holds the limits of all targets, or of all webhook receivers.
	Targets = targets.Targets
	// Target holds the limits of one of them.
	Target = targets.Target
	// Metering holds a Target's cost budget, weights and learned limits.
	Metering = pace.Metering
	// Route is a named route. See docs/guides/routes.md.
	Route = routing.Config
	// Backend is one of the backends of a Route. See docs/guides/backends.md.
	Backend = routing.Backend
	// Secret is a Backend's API key, which no log or formatted text shows.
	Secret = routing.Secret
	// UserLimits holds the limits of one user on a Route.
	UserLimits = routing.UserConfig
)

// ParseRate converts a rate as the YAML file accepts it, such as 5 or 300/min, to requests a second.
func ParseRate(text string) (float64, error) {
	rps, ok := settings.ParseRPS(text)
	if !ok {
		return 0, fmt.Errorf("must be a number of requests a second or a rate such as 300/min, got %q", text)
	}
	return rps, nil
}

const (
	maxTimeout       = settings.MaxTimeout
	defaultRouteBody = routing.DefaultMaxBody
)

// routeBodyBytes returns the default max_body of a route.
func (c *Config) routeBodyBytes() int64 {
	if c.MaxBodyBytes < 1<<20 { // a value below the setting's default is a deliberate limit, or 0 for none
		return c.MaxBodyBytes
	}
	return max(c.MaxBodyBytes, defaultRouteBody)
}

// viaRoutes returns the routes with their defaults applied.
func (c *Config) viaRoutes() routing.Table { return c.file().RouteTable() }

// file returns the part of c that the YAML file configures.
func (c *Config) file() settings.File {
	return settings.File{
		Targets: c.Targets, Webhooks: c.Webhooks, Routes: c.Routes, HasRegions: c.Regions.enabled(), Region: c.Regions.Self,
		AttemptTimeout: c.AttemptTimeout(), RouteBodyBytes: c.routeBodyBytes(), Rules: c.jobRules(), Environment: c.environment,
		NoWebSockets: !c.WebSocket.Enabled,
	}
}

// readFile reads the YAML file, if there is one, and sets Targets, Webhooks and Routes.
// It reports whether the file is blank.
func (c *Config) readFile(r *settings.Report) (blank bool) {
	f := c.file()
	f.Read(c.ConfigPath, r)
	c.Targets, c.Webhooks = f.Targets, f.Webhooks
	c.Routes = f.Routes
	c.checkBackendKeys(r)
	c.warnOfUnknownUsers(r)
	return f.Blank
}

func convertValues[A, B any](m map[string]A, convert func(A) B) map[string]B {
	if m == nil {
		return nil
	}
	converted := make(map[string]B, len(m))
	for key, value := range m {
		converted[key] = convert(value)
	}
	return converted
}
