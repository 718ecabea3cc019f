package settings

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/display"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/targets"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Format returns the settings as an environment file, with secrets redacted. automatic names those that are "auto".
func (l List) Format(automatic map[string]bool) string {
	var b strings.Builder
	for i, s := range l {
		if i == 0 || s.Section != l[i-1].Section {
			fmt.Fprintf(&b, "# %s\n", s.Section)
		}
		text := s.Text()
		if automatic[s.Name] {
			text = "auto"
		}
		fmt.Fprintf(&b, "%s=%s\n", s.Name, text)
	}
	return b.String()
}

// Text formats the setting's value as for an environment variable, with secrets redacted.
func (s Setting) Text() string {
	switch v := s.value.Interface().(type) {
	case []string:
		return s.redact(strings.Join(v, ","))
	case float64:
		return formatFloat(v)
	default:
		return s.redact(fmt.Sprint(v))
	}
}

func (s Setting) redact(text string) string {
	switch {
	case s.secret == "true" && text != "":
		return job.Redacted
	case s.secret == "url":
		return RedactURL(text)
	default:
		return display.Value(text)
	}
}

// String returns the limits and the routes as comments of an environment file.
func (f File) String() string {
	var b strings.Builder
	printTargets(&b, f.Targets, "Targets")
	printTargets(&b, f.Webhooks, "Webhook receivers")
	f.printRoutes(&b)
	return b.String()
}

func printTargets(b *strings.Builder, t targets.Targets, heading string) {
	fmt.Fprintf(b, "# %s\n#   defaults: %s\n", heading, formatTarget(t.Default))
	for host, target := range sorted(t.Hosts) {
		fmt.Fprintf(b, "#   %s: %s\n", host, formatTarget(target))
	}
	for id, target := range sorted(t.Pools) {
		fmt.Fprintf(b, "#   pool %s: %s\n", id, formatTarget(target))
	}
}

// formatTarget returns the limits as a YAML flow mapping.
func formatTarget(t targets.Target) string {
	by := shareByDispatch
	if t.ShareByUse {
		by = shareByUse
	}
	rps := unlimitedRate
	if t.RPS < maxRPS {
		rps = formatFloat(t.RPS)
	}
	text := fmt.Sprintf("{rps: %s, max_concurrent: %s, timeout: %.0f, slow_start: %t, share_by: %s",
		rps, concurrency{t.MaxConcurrent, t.Adaptive}, t.Timeout.Seconds(), t.SlowStart, by)
	optional := func(set bool, key, value string) {
		if set {
			text += ", " + key + ": " + value
		}
	}
	var weights []string
	for user, weight := range sorted(t.Metering.Weights.Map()) {
		weights = append(weights, strconv.Quote(user)+": "+formatFloat(weight))
	}
	optional(t.Shared || t.PerNode, "shared", strconv.FormatBool(t.Shared))
	optional(t.Regional, "shared", string(sharedRegion))
	optional(t.Metering.LLMTokens, "cost", costLLMTokens)
	optional(t.Metering.CostPerMinute > 0, "cost_per_minute", formatFloat(t.Metering.CostPerMinute))
	optional(len(weights) > 0, "weights", "{"+strings.Join(weights, ", ")+"}")
	optional(t.Metering.LearnLimits, "learn_limits", "true")
	optional(t.TenantHints, "hint_scope", hintScopeTenant)
	optional(t.HoldWhileDown > 0 || t.NoDefaultHold, "hold_while_down", formatFloat(t.HoldWhileDown.Seconds()))
	optional(t.HasMaxRetries, "max_retries", strconv.Itoa(t.MaxRetries))
	optional(t.Require2xx || t.AllowNon2xx, "require_2xx", strconv.FormatBool(t.Require2xx))
	optional(t.MaxConcurrentPerTenant > 0, "max_concurrent_per_tenant", strconv.Itoa(t.MaxConcurrentPerTenant))
	return text + "}"
}

func formatFloat(f float64) string { return strconv.FormatFloat(f, 'f', -1, 64) }
