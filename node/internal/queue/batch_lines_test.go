package queue

import (
	"testing"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
)

func TestBatchesGetALimitOnlyAtAPlainHTTPTargetWithoutOne(t *testing.T) {
	for _, tt := range []struct {
		target        string
		maxConcurrent int
		want          bool
	}{{"http://gpu", pace.RouteMaxConcurrent, true}, {"http://gpu", 64, false}, {"https://provider", pace.RouteMaxConcurrent, false}} {
		q := &Queue{cfg: Config{Settings: func(string) pace.Settings { return pace.Settings{MaxConcurrent: tt.maxConcurrent} }}}
		if got := q.settingsOf(tt.target, "").AdaptiveBackground; got != tt.want {
			t.Errorf("%s with max_concurrent %d: got %t", tt.target, tt.maxConcurrent, got)
		}
	}
}
