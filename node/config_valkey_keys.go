package node

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/internal/settings"
)

// keyPrefixes has the prefix of every key and channel that a node uses in Valkey. A feature takes its prefix from
// here, and never from the settings, so that a named fleet touches nothing outside its name.
type keyPrefixes struct {
	cluster, idempotency, results, transcripts, copies, roster string
}

// keyPrefixes puts the fleet's name into each prefix. The name follows the first word of a default prefix, and the
// whole of any other. An ACL that allows a prefix without the name therefore allows it with the name.
func (c *Config) keyPrefixes() keyPrefixes {
	name := c.Valkey.FleetName
	named := func(prefix, standard string) string {
		prefix = cmp.Or(prefix, standard)
		switch {
		case name == "":
			return prefix
		case prefix == standard:
			return strings.Replace(prefix, ":", ":"+name+":", 1)
		}
		return strings.TrimSuffix(prefix, ":") + ":" + name + ":"
	}
	return keyPrefixes{
		cluster:     named(c.Cluster.ValkeyPrefix, "aqueduct:"),
		idempotency: named(c.Remote.IdempotencyPrefix, "aqueduct:idempotency:"),
		results:     named(c.Remote.ResultPrefix, "aqueduct:result:"),
		transcripts: named(c.WebSocket.StreamPrefix, "aqueduct:ws:"),
		copies:      named("", "aquifer:"),
		roster:      named("", "aqueduct:"),
	}
}

// checkFleetName rejects a name that would form a hash tag or a pattern, or overlap the keys of another fleet.
func (c *Config) checkFleetName(r *settings.Report) {
	const variable = "AQUIFER_FLEET_NAME"
	name := c.Valkey.FleetName
	if name == "" {
		return
	}
	valid := regexp.MustCompile(`^[A-Za-z0-9_.-]{1,64}$`).MatchString(name)
	r.Check(valid, variable, "at most 64 ASCII letters, digits, dots, hyphens and underscores", name)
	reserved := []string{"assignment", "idempotency", "instance", "instances", "result", "ws"}
	r.Check(!slices.Contains(reserved, name), variable,
		"none of "+strings.Join(reserved, ", ")+", which the keys of a fleet without a name use", name)
}
