package node

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Print writes the effective configuration as an environment file, with secrets redacted. The limits of each target follow
// as comments.
func (c *Config) Print(w io.Writer) error {
	var b strings.Builder
	section := ""
	for _, s := range c.settings() {
		if s.section != section {
			section = s.section
			fmt.Fprintf(&b, "# %s\n", section)
		}
		fmt.Fprintf(&b, "%s=%s\n", s.name, s.text())
	}
	printTargets(&b, c.Targets, "Targets")
	printTargets(&b, c.Webhooks, "Webhook receivers")
	c.printRoutes(&b)
	_, err := io.WriteString(w, b.String())
	return err
}

func printTargets(b *strings.Builder, t Targets, heading string) {
	fmt.Fprintf(b, "# %s\n", heading)
	line := func(host string, t Target) { fmt.Fprintf(b, "#   %s: %s\n", host, targetText(t)) }
	line("defaults", t.Default)
	for _, host := range slices.Sorted(maps.Keys(t.Hosts)) {
		line(host, t.Hosts[host])
	}
	for _, id := range slices.Sorted(maps.Keys(t.Pools)) {
		line("pool "+id, t.Pools[id])
	}
}

// targetText returns the limits as a YAML flow mapping.
func targetText(t Target) string {
	by := shareByDispatch
	if t.ShareByUse {
		by = shareByUse
	}
	optional := meteringText(t.Metering)
	if t.TenantHints {
		optional += ", hint_scope: " + hintScopeTenant
	}
	return fmt.Sprintf("{rps: %s, max_concurrent: %d, timeout: %.0f, slow_start: %t, share_by: %s, shared: %t%s}",
		strconv.FormatFloat(t.RPS, 'f', -1, 64), t.MaxConcurrent, t.Timeout.Seconds(), t.SlowStart, by, t.Shared, optional)
}

// Reference returns every variable as Markdown tables, one for each section.
func Reference() string {
	var b strings.Builder
	section := ""
	for _, s := range new(Config).settings() {
		if s.section != section {
			section = s.section
			fmt.Fprintf(&b, "\n### %s\n\n| Variable | Default | Values | Meaning |\n|---|---|---|---|\n", section)
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s |\n", s.name, s.shownDefault(), s.values(), s.doc)
	}
	return strings.TrimPrefix(b.String(), "\n")
}

func (s setting) shownDefault() string {
	if s.fallback == "" {
		return "–"
	}
	return "`" + s.fallback + "`"
}

// values describes the values that the setting accepts.
func (s setting) values() string {
	switch s.value.Interface().(type) {
	case bool:
		return "`true`, `false`"
	case AutoInt:
		return "`auto`, " + s.unit
	case []string:
		return "list of " + s.unit
	}
	if len(s.oneof) > 0 {
		return "`" + strings.Join(s.oneof, "`, `") + "`"
	}
	return cmp.Or(strings.TrimSpace(s.bounds()+" "+s.unit), "text")
}
