package pool

import (
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
)

func TestOutageConcernsOnlyTheCandidates(t *testing.T) {
	f := newFixture()
	f.markDown(f.a)
	f.b.paused = true
	for want, candidates := range map[waitreason.Reason][]*member{
		waitreason.Paused:     {f.b},
		waitreason.TargetDown: {f.a, f.b},
		waitreason.None:       {f.a, f.b, f.expensive},
	} {
		if got := outageOf(candidates); got != want {
			t.Errorf("%s: got %q, want %q", idsOf(candidates), got, want)
		}
	}
}
