package runner

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/client"
)

// limitNames names each limit as the user of aquifer run knows it.
var limitNames = map[string]string{
	waitreason.LimitPaused:      "a pause",
	waitreason.LimitRate:        "--rps",
	waitreason.LimitConcurrency: "--max-concurrent",
	waitreason.LimitCost:        "--tpm",
	waitreason.LimitSlowdown:    "429s or errors",
	waitreason.LimitRamp:        "warm-up",
	waitreason.LimitBackoff:     "retries",
	waitreason.LimitPromptCache: "the prompt cache",
}

// formatPace returns the rate at which calls start and what limits it, or "" if that is not known. The time until the queue is
// empty would mislead, because most programs submit their next call only when one ends.
func formatPace(b client.Bottleneck) string {
	if b.WaitReason != "" {
		b = client.Bottleneck{Limit: b.WaitReason}
	}
	limit := cmp.Or(limitNames[b.Limit], b.Limit)
	if b.Limit == waitreason.LimitQuota {
		limit = "API quota (" + strings.ReplaceAll(b.Quota.Name, "_", " ") + ")"
	}
	switch perMinute := b.RPS * 60; {
	case limit == "":
		return ""
	case perMinute == 0:
		return "limited by " + limit
	case perMinute < 10:
		return fmt.Sprintf("%.2g/min, limited by %s", perMinute, limit)
	default:
		return fmt.Sprintf("%.0f/min, limited by %s", perMinute, limit)
	}
}
