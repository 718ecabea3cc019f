package main

import (
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/client"
)

func TestOnlyALongWaitAtADefaultLimitGetsAdvice(t *testing.T) {
	for _, c := range []struct {
		drainMS         int64
		isDefault, want bool
	}{{3_600_000, true, true}, {3_600_000, false, false}, {5000, true, false}} {
		var out strings.Builder
		err := printTargets(&out, []client.Target{{
			Host: "api.test", RPS: client.Limit{Effective: 2, Source: "configured", Default: c.isDefault},
			Bottleneck: client.Bottleneck{Limit: "rps", RPS: 2}, DrainMS: c.drainMS,
		}})
		if err != nil || strings.Contains(out.String(), "targets limit api.test --rps N --max-concurrent N") != c.want {
			t.Errorf("%+v: %v\n%s", c, err, &out)
		}
	}
}
