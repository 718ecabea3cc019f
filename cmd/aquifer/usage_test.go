package main

import (
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/client"
)

func TestUsageByUserLeadsWithTheMostTokensAndMarksEstimates(t *testing.T) {
	rows := []client.UsageRow{
		{Day: "2026-01-01", UserID: "ada", Calls: 1, InputTokens: 900, CachedTokens: 400, TotalTokens: 900, BackendSeconds: 500, BackendShare: 1},
		{Day: "2026-01-01", UserID: "bob", Calls: 1, Failures: 1, WaitSeconds: 3, InputTokens: 600, TotalTokens: 600},
		{Day: "2026-01-02", UserID: "bob", Calls: 1, InputTokens: 600, OutputTokens: 5, TotalTokens: 605, EstimatedCalls: 1},
		{Day: "2026-01-03", UserID: "bob", BackendSeconds: 1500, BackendShare: 1},
	}
	const want = `USER   CALLS  FAILED  MEAN WAIT  INPUT   CACHED  OUTPUT  BACKEND TIME
bob    2      1       1.5 s      ~1,200  0       ~5      1,500.0 s (75%)
ada    1      0       0.0 s      900     400     0       500.0 s (25%)
total  3      1       1.0 s      ~2,100  400     ~5      2,000.0 s
~ includes estimates for 1 call without reported usage
`
	var got strings.Builder
	by := []string{"user"}
	if err := printUsageTable(&got, groupUsage(rows, by), by); err != nil || got.String() != want {
		t.Errorf("got %v:\n%s", err, &got)
	}
}
