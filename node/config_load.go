package node

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/cluster/valkey"
	"github.com/aquifer-fleet/aquifer/node/internal/settings"
)

// Warning describes a questionable setting that does not prevent the start.
type Warning struct {
	Name string // variable, or path in the YAML file
	Text string
}

// Problem describes an invalid setting, which prevents the start.
type Problem struct {
	Name  string // variable, or path in the YAML file
	Rule  string // what the value must be
	Value string // the rejected value
	Err   error  // replaces Rule and Value if it is set, as for an error from another package
}

// String returns the name of the setting, the rule that it breaks, and its value.
func (p Problem) String() string {
	if p.Err != nil {
		return p.Name + ": " + strings.ReplaceAll(p.Err.Error(), "\n", "; ") // errors.Join separates errors by newlines
	}
	return fmt.Sprintf("%s must be %s, got %q", p.Name, p.Rule, p.Value)
}

// ConfigError lists all problems of a configuration.
type ConfigError struct{ Problems []Problem }

// Error lists every problem on a line of its own.
func (e *ConfigError) Error() string {
	var b strings.Builder
	b.WriteString("the configuration is not valid:")
	for _, p := range e.Problems {
		b.WriteString("\n  " + p.String())
	}
	return b.String()
}

// errorOf returns the problems in r as a *ConfigError, or nil if there are none.
func errorOf(r settings.Report) error {
	if len(r.Problems) == 0 {
		return nil
	}
	e := new(ConfigError)
	for _, p := range r.Problems {
		e.Problems = append(e.Problems, Problem(p))
	}
	return e
}

// DefaultConfig returns a valid Config with every setting at its default. It reads neither the environment nor a file.
// NodeID is the host name, or "aquifer" if the host name is not a valid ID.
//
// Derived defaults are already filled in. Therefore set Listen and not Port, Cluster.SelfID along with NodeID,
// Cluster.ValkeyURL along with Valkey.URL, and the Timeout in Targets and Webhooks and not AttemptTimeoutSeconds.
func DefaultConfig() Config {
	hostname, err := os.Hostname()
	if err != nil || cluster.CheckID(hostname) != nil {
		hostname = "aquifer"
	}
	c, _, _ := FromEnv(nil, hostname) // the defaults are valid
	return c
}

// FromEnv reads the configuration from environment variables in the form NAME=value, and from the YAML file that CONFIG_PATH
// names. An empty variable counts as unset. docs/reference/settings.md describes the accepted formats. hostname is the node ID if no
// variable provides one. The error is a *ConfigError that lists every problem. Warnings are returned even with an error.
func FromEnv(environ []string, hostname string) (Config, []Warning, error) {
	var c Config
	var r, dropped, reduced, checked settings.Report // separate, because the findings are listed in another order than they arise
	vars, all := settings.Variables(environ), settings.Of(&c)
	all.ReadSecretFiles(vars, &r)
	dropInvalidTracing(vars, &dropped)
	writtenPath := vars["DB_PATH"]
	all.Read(vars, &r)
	settings.CheckStorePath(writtenPath, c.DBPath, &r)
	c.complete(vars, hostname)
	settings.ReduceDomains("AQUIFER_ALLOWED_URL_DOMAINS", c.AllowedURLDomains, &reduced)
	settings.ReduceDomains("AQUIFER_ALLOWED_WEBHOOK_DOMAINS", c.AllowedWebhookDomains, &reduced)
	c.check(&checked)
	for i, p := range checked.Problems {
		if p.Name == "AQUIFER_NODE_ID" && vars[p.Name] == "" && vars["AQUIFER_CLUSTER_SELF_ID"] != "" {
			checked.Problems[i].Name = "AQUIFER_CLUSTER_SELF_ID" // the node ID was derived from this variable
		}
		checked.Problems[i].Name = all.Source(vars, checked.Problems[i].Name)
	}
	r.Merge(checked)

	all.WarnUnknown(vars, &r)
	if !r.Has("AQUIFER_CLUSTER_ENABLED") && !r.Has("AQUIFER_CLUSTER_PROVIDER") {
		all.WarnUnused(vars, c.unmetCondition, &r)
	}
	c.warnOfTranscriptStore(&r)
	c.warnOfOverriddenPlacement(&r)
	c.Auth.warn(vars, &r)
	all.WarnLiteral(vars, &r)
	all.WarnIgnored(vars, c.OutboundProxy.Enabled, &r)
	r.Merge(dropped)
	if name, why := c.Tracing.unsupported(); name != "" && c.Tracing.requested() {
		r.Warnf(name, "tracing is off, because %s", why)
	}
	r.Merge(reduced)
	if c.ConfigPath != "" {
		c.environment = all.Others(vars)
	}
	c.readFile(&r)

	var warnings []Warning
	for _, w := range r.Warnings {
		warnings = append(warnings, Warning(w))
	}
	if err := errorOf(r); err != nil {
		return Config{}, warnings, err
	}
	c.Cluster.InstanceTTLSecs = max(c.Cluster.InstanceTTLSecs, valkey.MinBeats*c.Cluster.HeartbeatSecs)
	return c, warnings, nil
}

// dropInvalidTracing removes the OTEL_ variables with invalid values from vars, and warns of each. The OpenTelemetry
// specification treats such a variable as unset.
func dropInvalidTracing(vars map[string]string, r *settings.Report) {
	var c TracingConfig
	var found settings.Report
	all := settings.Of(&c)
	all.Read(maps.Clone(vars), &found)
	all.Check(&found)
	c.check(&found)
	for _, p := range found.Problems {
		if _, set := vars[p.Name]; set {
			r.Warnf(p.Name, "it is ignored: %s", Problem(p))
			delete(vars, p.Name)
			dropInvalidTracing(vars, r) // another variable may take its place
			return
		}
	}
}

const (
	shutdownTimeoutVariable   = "AQUIFER_SHUTDOWN_TIMEOUT_SECONDS"
	socketLimitVariable       = "AQUIFER_WS_MAX_CLIENT_CONNECTIONS"
	holdVariable              = "AQUIFER_WS_HOLD_SECONDS"
	membershipTimeoutVariable = "AQUIFER_CLUSTER_VALKEY_TIMEOUT_MS"
	claimTimeoutVariable      = "AQUIFER_REMOTE_IDEMPOTENCY_TIMEOUT_MS"
	holdLimitVariable         = "AQUIFER_WS_HOLD_MAX_SESSIONS"
	storeRetryVariable        = "AQUIFER_WS_STORE_RETRY_SECONDS"
	streamTTLVariable         = "AQUIFER_WS_STREAM_TTL_SECONDS"
	streamEventsVariable      = "AQUIFER_WS_STREAM_MAX_EVENTS"
	streamBytesVariable       = "AQUIFER_WS_STREAM_MAX_BYTES"
	connectRateVariable       = "AQUIFER_WS_CONNECT_RPS"
	resultMaxVariable         = "AQUIFER_RESULT_MAX_BYTES"
	remoteResultMaxVariable   = "AQUIFER_REMOTE_RESULT_MAX_BYTES"
	completedTTLVariable      = "AQUIFER_COMPLETED_TTL_SECONDS"
	failedTTLVariable         = "AQUIFER_FAILED_TTL_SECONDS"
)

// complete fills in the defaults that depend on other variables or on the machine.
func (c *Config) complete(vars map[string]string, hostname string) {
	c.shutdownTimeoutSet = c.Cluster.Enabled && vars[shutdownTimeoutVariable] != ""
	c.socketLimitSet = vars[socketLimitVariable] != ""
	c.holdSet = vars[holdVariable] != ""
	c.membershipTimeoutSet = vars[membershipTimeoutVariable] != ""
	c.claimTimeoutSet = vars[claimTimeoutVariable] != ""
	c.holdLimitSet = vars[holdLimitVariable] != ""
	c.storeRetrySet = vars[storeRetryVariable] != ""
	c.streamTTLSet = vars[streamTTLVariable] != ""
	c.streamEventsSet = vars[streamEventsVariable] != ""
	c.streamBytesSet = vars[streamBytesVariable] != ""
	c.connectRateSet = vars[connectRateVariable] != ""
	c.resultMaxSet = vars[resultMaxVariable] != ""
	c.remoteResultMaxSet = vars[remoteResultMaxVariable] != ""
	c.completedTTLSet, c.failedTTLSet = vars[completedTTLVariable] != "", vars[failedTTLVariable] != ""
	c.sslCertFile = vars["SSL_CERT_FILE"]
	c.sslCertDir = vars["SSL_CERT_DIR"]
	c.Cluster.addSpareSecret()
	c.Listen = cmp.Or(c.Listen, portOnly(c.Port))
	c.NodeID = cmp.Or(c.NodeID, c.Cluster.SelfID, vars["FLY_MACHINE_ID"], hostname)
	c.Cluster.SelfID = cmp.Or(c.Cluster.SelfID, c.NodeID)
	c.Cluster.ValkeyURL = cmp.Or(c.Cluster.ValkeyURL, c.Valkey.URL)
	c.Regions.Provider = strings.ToLower(c.Regions.Provider)
	c.Regions.Self = cmp.Or(c.Regions.Self, c.Cluster.Region)
	c.completeFly(vars["FLY_PRIVATE_IP"])
	p := &c.OutboundProxy // many systems set the lower-case variables instead
	p.HTTPS, p.HTTP, p.Exclude = cmp.Or(p.HTTPS, vars["https_proxy"]), cmp.Or(p.HTTP, vars["http_proxy"]), cmp.Or(p.Exclude, vars["no_proxy"])
	for _, hosts := range [...][]string{c.AllowedURLDomains, c.AllowedWebhookDomains, c.EgressAllow} {
		for i := range hosts {
			hosts[i] = strings.ToLower(hosts[i])
		}
	}
}

// addSpareSecret adds SpareSecret to PeerSecret.
func (c *ClusterConfig) addSpareSecret() {
	switch {
	case c.SpareSecret == "":
	case c.SpareSecretSigns:
		c.PeerSecret = append([]string{c.SpareSecret}, c.PeerSecret...)
	default:
		c.PeerSecret = append(c.PeerSecret, c.SpareSecret)
	}
}

func portOnly(port int) string { return ":" + strconv.Itoa(port) }

// completeFly derives a cluster node's address and gossip seeds from Fly.io's variables, so that all Machines can share
// one configuration. Each region forms a cluster of its own. Explicit settings are kept.
func (c *Config) completeFly(privateIP string) {
	ip, err := netip.ParseAddr(privateIP)
	if err != nil || !c.Cluster.Enabled || c.Regions.FlyApp == "" || c.Cluster.Region == "" {
		return
	}
	if c.Cluster.SelfAddr == "" {
		_, port, _ := net.SplitHostPort(c.Listen) // A bad address is reported under its own name.
		c.Cluster.SelfAddr = "http://" + net.JoinHostPort(ip.String(), cmp.Or(port, strconv.Itoa(c.Port)))
	}
	_, port, err := net.SplitHostPort(c.Cluster.GossipBind)
	if err == nil && c.Cluster.Provider == providerGossip && len(c.Cluster.Join) == 0 {
		c.Cluster.Join = []string{net.JoinHostPort(c.Cluster.Region+"."+c.Regions.FlyApp+".internal", port)}
	}
}

// Print writes the effective configuration as an environment file, with secrets redacted. The limits of each target follow
// as comments.
func (c *Config) Print(w io.Writer) error {
	chats := c.transcriptRetention().Chats
	text := settings.Of(c).Format(map[string]bool{
		shutdownTimeoutVariable:   !c.hasShutdownTimeout(),
		socketLimitVariable:       !c.hasSocketLimit(),
		holdVariable:              c.holdGrace() == 0,
		membershipTimeoutVariable: !c.hasMembershipTimeout(),
		claimTimeoutVariable:      !c.hasClaimTimeout(),
		holdLimitVariable:         !c.hasHoldLimit(),
		storeRetryVariable:        c.storeTimeout() == 0,
		connectRateVariable:       c.connectRate() == 0,
		resultMaxVariable:         !c.hasResultMax(),
		remoteResultMaxVariable:   !c.hasRemoteResultMax(),
		completedTTLVariable:      !c.hasCompletedTTL(),
		failedTTLVariable:         !c.hasFailedTTL(),
		streamTTLVariable:         chats.TTL > 0,
		streamEventsVariable:      chats.AnyNumber,
		streamBytesVariable:       chats.AnySize,
	})
	_, err := io.WriteString(w, text+c.file().String())
	return err
}

// Reference returns the variables of docs/reference/settings.md as Markdown tables, one for each section.
func Reference() string { return settings.Of(new(Config)).Reference() }
