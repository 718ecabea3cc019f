package node

import (
	"strings"
	"testing"
)

func TestShutdownTimeoutCountsAsSetOnlyIfItWasGiven(t *testing.T) {
	for value, want := range map[string]bool{"": false, "30": true, "60": true} {
		c, _, err := FromEnv([]string{"AQUIFER_CLUSTER_ENABLED=true", "AQUIFER_CLUSTER_SELF_ADDR=http://a.test", shutdownTimeoutVariable + "=" + value}, "a")
		if err != nil {
			t.Fatal(err)
		}
		var printed strings.Builder
		if err := c.Print(&printed); err != nil {
			t.Fatal(err)
		}
		if listed := strings.Contains(printed.String(), "\n"+shutdownTimeoutVariable); c.hasShutdownTimeout() != want || listed != want {
			t.Errorf("%q: set is %v, and printed is %v", value, c.hasShutdownTimeout(), listed)
		}
	}
}
