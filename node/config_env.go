package node

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/caarlos0/env/v11"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/cluster/valkey"
)

// AutoInt is a setting that is either a non-negative integer or Auto.
type AutoInt int64

// Auto makes the node derive the value of an AutoInt setting from its machine.
const Auto AutoInt = -1

// String returns the number, or "auto".
func (n AutoInt) String() string {
	if n == Auto {
		return "auto"
	}
	return strconv.FormatInt(int64(n), 10)
}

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
// names. An empty variable counts as unset. docs/operate/configuration.md describes the accepted formats. hostname is the node ID if no
// variable provides one. The error is a *ConfigError that lists every problem. Warnings are returned even with an error.
func FromEnv(environ []string, hostname string) (Config, []Warning, error) {
	vars := env.ToMap(environ)
	var c Config
	ignored := dropInvalidTracing(vars)
	problems := parseVariables(&c, vars)
	c.complete(vars, hostname)
	domainWarnings := c.reduceDomains()
	bad := make(map[string]bool, len(problems))
	for _, p := range problems {
		bad[p.Name] = true
	}
	for _, p := range c.problems() {
		if p.Name == "AQUIFER_NODE_ID" && vars[p.Name] == "" && vars["AQUIFER_CLUSTER_SELF_ID"] != "" {
			p.Name = "AQUIFER_CLUSTER_SELF_ID" // the node ID was derived from this variable
		}
		if !bad[p.Name] {
			problems = append(problems, p)
		}
	}
	fileProblems, fileWarnings := c.readTargets()
	problems = append(problems, fileProblems...)
	warnings := slices.Concat(
		unknownVariables(slices.Sorted(maps.Keys(vars)), c.settings()), c.unusedSettings(vars, problems),
		c.environmentWarnings(vars), ignored, c.Tracing.warnings(), domainWarnings, fileWarnings,
	)
	if len(problems) > 0 {
		return Config{}, warnings, &ConfigError{Problems: problems}
	}
	c.Cluster.InstanceTTLSecs = max(c.Cluster.InstanceTTLSecs, valkey.MinBeats*c.Cluster.HeartbeatSecs)
	return c, warnings, nil
}

// Validate returns a *ConfigError with every rule that c breaks, or nil.
func (c *Config) Validate() error {
	problems := append(c.problems(), targetsProblems(c.Targets, "Targets")...)
	problems = append(problems, c.routesProblems()...)
	problems = append(problems, targetsProblems(c.Webhooks, "Webhooks")...)
	if len(problems) > 0 {
		return &ConfigError{Problems: problems}
	}
	return nil
}

// complete fills in the defaults that depend on other variables or on the machine.
func (c *Config) complete(vars map[string]string, hostname string) {
	if c.Listen == "" {
		c.Listen = portOnly(c.Port)
	}
	for _, name := range [...]string{c.Cluster.SelfID, vars["FLY_MACHINE_ID"], hostname} {
		if c.NodeID == "" {
			c.NodeID = name
		}
	}
	if c.Cluster.ValkeyURL == "" {
		c.Cluster.ValkeyURL = c.Valkey.URL
	}
	if c.Cluster.SelfID == "" {
		c.Cluster.SelfID = c.NodeID
	}
	c.completeRegions(vars)
	c.OutboundProxy.complete(vars)
	for _, hosts := range [...][]string{c.AllowedURLDomains, c.AllowedWebhookDomains, c.EgressAllow} {
		for i := range hosts {
			hosts[i] = strings.ToLower(hosts[i])
		}
	}
}
