package node

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/targets"
)

// environmentWarnings lists what the node reads differently than the operator probably expects. vars has been cleaned.
func (c *Config) environmentWarnings(vars map[string]string) []Warning {
	list := append(c.webSocketWarnings(), c.Auth.warnings(vars)...)
	settings := c.settings()
	for _, s := range settings {
		if text := s.literalWarning(vars[s.name]); text != "" {
			list = append(list, Warning{Name: s.name, Text: text})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(vars)) {
		if vars[name] == "" {
			continue
		}
		switch meant := meantName(name); {
		case meant == "NO_PROXY", c.OutboundProxy.Enabled && (meant == "HTTP_PROXY" || meant == "HTTPS_PROXY"): // read in either case
		case meant == "HTTP_PROXY" || meant == "HTTPS_PROXY" || meant == "ALL_PROXY":
			if name == meant || vars[meant] == "" {
				list = append(list, Warning{Name: name, Text: "it is ignored: the node uses only HTTPS_PROXY and HTTP_PROXY, and only with AQUIFER_EGRESS_PROXY=true"})
			}
		case meant != name && vars[meant] == "" && isKnown(meant, settings) && !strings.HasPrefix(name, "AQUIFER_"): // those are reported as unknown
			list = append(list, Warning{Name: name, Text: fmt.Sprintf("%q is ignored; write the name exactly as %s", name, meant)})
		}
	}
	return list
}

// meantName undoes lower case, and what an environment file may leave in front of a name.
func meantName(name string) string {
	name = strings.TrimPrefix(strings.TrimSpace(strings.TrimPrefix(name, "\ufeff")), "export ")
	return strings.ToUpper(name)
}

// literalWarning names the part of a cleaned value that is taken literally although it looks unintended; "" if none is.
func (s setting) literalWarning(value string) string {
	var part, fix string
	switch _, quoted := unquote(strings.TrimSpace(value)); {
	case s.verbatim() && strings.Contains(value, "\r"):
		part, fix = "the carriage return is", "save the environment file with LF line endings"
	case s.verbatim() && strings.TrimSpace(value) != value:
		part, fix = "the surrounding space is", "remove it"
	case s.verbatim() && strings.Contains(value, " #"):
		part, fix = "the comment is", "put it on a line of its own"
	case quoted:
		if !s.verbatim() && !s.mayContainQuotes() {
			return ""
		}
		part, fix = "the quotes are", "remove them"
	case s.unit == "path" && strings.HasPrefix(value, "~"):
		part, fix = "the leading ~ is", "write the full path of the home directory"
	default:
		return ""
	}
	return fmt.Sprintf("%s taken literally in %q; %s", part, s.redact(value), fix)
}

// reduceDomains replaces each URL and wildcard in the allowlists with its domain. A domain allows more than either, so
// each replacement gets a warning. An entry with a port or a path stays and is rejected, as an allowlist cannot enforce it.
func (c *Config) reduceDomains() []Warning {
	var list []Warning
	reduce := func(name string, entries []string) {
		for i, entry := range entries {
			key, path := splitHostKey(entry)
			if domain := strings.TrimPrefix(key, targets.Wildcard); domain != entry && domain != "" && path == "" && hostName(domain) {
				entries[i] = domain
				list = append(list, Warning{Name: name, Text: fmt.Sprintf(
					"%s is read as %s, which allows that host and all its subdomains, with any scheme and port; write %[2]s", entry, domain)})
			}
		}
	}
	reduce("AQUIFER_ALLOWED_URL_DOMAINS", c.AllowedURLDomains)
	reduce("AQUIFER_ALLOWED_WEBHOOK_DOMAINS", c.AllowedWebhookDomains)
	return list
}
