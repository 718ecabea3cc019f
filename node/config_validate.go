package node

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/adapter"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/drain"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/l8/signing"
	"github.com/aquifer-fleet/aquifer/node/internal/settings"
	"github.com/aquifer-fleet/aquifer/websocket"
)

// Validate returns a *ConfigError with every rule that c breaks, or nil.
func (c *Config) Validate() error {
	var r settings.Report
	c.check(&r)
	c.file().Check(&r)
	c.checkBackendKeys(&r)
	return errorOf(r)
}

// check reports the variables that violate their tags, have the wrong format or conflict with other variables.
func (c *Config) check(r *settings.Report) {
	for _, check := range []func(*settings.Report){
		settings.Of(c).Check, c.checkAddresses, c.checkTimings, c.checkTokens, c.checkNetworks, c.checkCluster, c.checkRegions, c.Signing.check, c.checkServices,
		c.checkSharedStore, c.checkValkey, c.checkWebSocket, c.Tracing.check, c.Browsers.check, c.checkTLS, c.OutboundProxy.check,
		c.checkReplication, c.checkFleetName,
	} {
		check(r)
	}
}

// checkAddresses checks the settings that must be addresses, IDs or host names.
func (c *Config) checkAddresses(r *settings.Report) {
	const address = "host:port with a port from 0 to 65535"
	// An address made of a bad PORT has been reported already.
	r.Check(settings.IsHostPort(c.Listen) || c.Listen == portOnly(c.Port), "AQUIFER_LISTEN", address, c.Listen)
	r.Check(c.DebugAddr == "" || settings.IsHostPort(c.DebugAddr), "AQUIFER_DEBUG_ADDR", address, c.DebugAddr)
	r.Check(cluster.CheckID(c.NodeID) == nil, "AQUIFER_NODE_ID", cluster.IDRule, c.NodeID)
	if c.Registry.URL != "" {
		r.CheckURL("AQUIFER_REGISTRY_URL", c.Registry.URL)
	}
	const domain = "a list of host names without port or path"
	for _, d := range c.AllowedURLDomains {
		r.Check(settings.IsHostName(d), "AQUIFER_ALLOWED_URL_DOMAINS", domain, d)
	}
	for _, d := range c.AllowedWebhookDomains {
		r.Check(settings.IsHostName(d), "AQUIFER_ALLOWED_WEBHOOK_DOMAINS", domain, d)
	}
	for _, a := range c.EgressAllow {
		_, err := netip.ParsePrefix(a)
		r.Check(err == nil || settings.IsHostName(a), "AQUIFER_EGRESS_ALLOW", "a list of host names, addresses or CIDRs", a)
	}
}

// checkTimings checks the durations that limit each other.
func (c *Config) checkTimings(r *settings.Report) {
	if flush := c.Pebble.FlushIntervalMS; c.MaxSyncLagMS > 0 && c.MaxSyncLagMS <= flush {
		rule := fmt.Sprintf("0 or above AQUIFER_PEBBLE_FLUSH_INTERVAL_MS (%d), otherwise new jobs are always rejected", flush)
		r.Reject("AQUIFER_MAX_SYNC_LAG_MS", rule, c.MaxSyncLagMS)
	}
	if timeout := c.ShutdownTimeoutSeconds; timeout > 0 && c.ShutdownQuiesce() >= c.ShutdownTimeout() {
		r.Reject("AQUIFER_SHUTDOWN_QUIESCE_MS", fmt.Sprintf("less than AQUIFER_SHUTDOWN_TIMEOUT_SECONDS (%d)", timeout), c.ShutdownQuiesceMS)
	}
}

// check reports the invalid keys and secrets, without their values.
func (c SigningConfig) check(r *settings.Report) {
	_, err := signing.ParseSecrets(c.WebhookSecrets)
	r.AddError("AQUIFER_WEBHOOK_SECRET", err)
	if c.L8PrivateKey != "" {
		_, err = signing.ParsePrivateKey(c.L8PrivateKey)
		r.AddError("L8_PRIVATE_KEY", err)
	}
}

// checkServices checks what the node sends to a control plane, a drain sink and A2A clients.
func (c *Config) checkServices(r *settings.Report) {
	role := strings.ToLower(c.Registry.Role)
	r.Check(role == "" || role == "http" || role == "ws", "AQUIFER_REGISTRY_ROLE", "http, ws or empty", c.Registry.Role)
	if c.Drain.Enabled && c.Drain.Sink == drain.SinkWebhook {
		r.CheckURL("AQUIFER_DRAIN_WEBHOOK_URL", c.Drain.WebhookURL)
	}
	if c.Adapters.A2APublicURL != "" {
		r.CheckURL("AQUIFER_A2A_PUBLIC_URL", c.Adapters.A2APublicURL)
	}
}

func (c *Config) checkWebSocket(r *settings.Report) {
	ws := c.WebSocket
	if ws.DefaultUpstream != "" {
		const name = "AQUIFER_WS_DEFAULT_UPSTREAM"
		if u, err := websocket.ParseUpstream(ws.DefaultUpstream); err != nil {
			r.AddError(name, fmt.Errorf("the backend %w", err))
		} else if !c.jobRules().AllowsHost(u.Hostname()) {
			r.Reject(name, "on a host of AQUIFER_ALLOWED_URL_DOMAINS", settings.RedactURL(ws.DefaultUpstream))
		}
	}
	r.CheckOrigins("AQUIFER_WS_ALLOWED_ORIGINS", ws.AllowedOrigins)
	switch {
	case !c.transcriptsInValkey():
	case c.Valkey.URL == "":
		r.Reject("AQUIFER_WS_STORE", "auto or pebble"+withoutValkey, ws.Store)
	case !c.valkeyRequired():
		r.AddError(c.Valkey.problem())
	}
}

func (c BrowserConfig) check(r *settings.Report) {
	r.CheckOrigins("AQUIFER_ALLOWED_ORIGINS", c.AllowedOrigins)
	for _, host := range c.AllowedHosts {
		r.Check(host == "*" || settings.IsHostName(strings.ToLower(host)), "AQUIFER_ALLOWED_HOSTS", "* or a list of host names without port or path", host)
	}
}

// checkTLS checks the certificate, and that nothing is set up to reach the port with plain HTTP.
func (c *Config) checkTLS(r *settings.Report) {
	switch {
	case c.TLS == TLSConfig{}:
	case c.TLS.CertFile == "":
		r.AddError("AQUIFER_TLS_CERT_FILE", errors.New("required with AQUIFER_TLS_KEY_FILE"))
	case c.TLS.KeyFile == "":
		r.AddError("AQUIFER_TLS_KEY_FILE", errors.New("required with AQUIFER_TLS_CERT_FILE"))
	default:
		c.TLS.load(r)
		if c.Cluster.Enabled && strings.HasPrefix(strings.ToLower(c.Cluster.SelfAddr), "http://") {
			r.Reject("AQUIFER_CLUSTER_SELF_ADDR", "an https URL when AQUIFER_TLS_CERT_FILE is set", settings.RedactURL(c.Cluster.SelfAddr))
		}
		if provider := c.Regions.provider(); provider == regionsFlyDNS || provider == regionsFlyMachines {
			r.AddError("AQUIFER_TLS_CERT_FILE", fmt.Errorf(
				"cannot be used with the region provider %s, which reaches nodes with plain HTTP; list https URLs in AQUIFER_REGIONS", provider))
		}
	}
}

func (c OutboundProxyConfig) check(r *settings.Report) {
	if !c.Enabled {
		return
	}
	if c.HTTPS == "" && c.HTTP == "" {
		r.AddError("AQUIFER_EGRESS_PROXY", errors.New("requires HTTPS_PROXY or HTTP_PROXY"))
	}
	r.CheckProxyURL("HTTPS_PROXY", c.HTTPS)
	r.CheckProxyURL("HTTP_PROXY", c.HTTP)
}

func (c TracingConfig) check(r *settings.Report) {
	if c.enabled() {
		c.parse("", r)
	}
}

// checkProvided returns an error if the settings select an adapter that is not among those provided.
func (c AdaptersConfig) checkProvided(provided []adapter.Adapter) error {
	missing := func(name string) bool {
		return !slices.ContainsFunc(provided, func(a adapter.Adapter) bool { return a.Name() == name })
	}
	switch {
	case c.Name != "http" && missing(c.Name):
		return fmt.Errorf("node: AQUIFER_ADAPTER is %s, but Deps.Adapters has no adapter of that name", c.Name)
	case c.MCPHTTP && missing("mcp-http"):
		return errors.New("node: AQUIFER_MCP_HTTP is true, but Deps.Adapters has no adapter named mcp-http")
	}
	return nil
}
