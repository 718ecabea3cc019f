package main

import (
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/client"
)

func TestUsageByUserLeadsWithTheMostTokensAndMarksEstimates(t *testing.T) {
	rows := []client.UsageRow{
		{Day: "2026-01-01", UserID: "ada", Calls: 1, InputTokens: 900, CachedTokens: 400, TotalTokens: 900},
		{Day: "2026-01-01", UserID: "bob", Calls: 1, Failures: 1, WaitSeconds: 3, InputTokens: 600, TotalTokens: 600},
		{Day: "2026-01-02", UserID: "bob", Calls: 1, InputTokens: 600, OutputTokens: 5, TotalTokens: 605, EstimatedCalls: 1},
	}
	const want = `USER   CALLS  FAILED  MEAN WAIT  INPUT   CACHED  OUTPUT
bob    2      1       1.5 s      ~1,200  0       ~5
ada    1      0       0.0 s      900     400     0
total  3      1       1.0 s      ~2,100  400     ~5
~ includes estimates for 1 call without reported usage
`
	var got strings.Builder
	by := []string{"user"}
	if err := printUsageTable(&got, groupUsage(rows, by), by); err != nil || got.String() != want {
		t.Errorf("got %v:\n%s", err, &got)
	}
}
