package traffic

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/trafficwire"
)

var firstSeed = flag.Uint64("seed", 1, "the first seed of the generated routes")

// generatedRoute has requests at random times, between one in ten seconds and twenty a second.
type generatedRoute struct {
	Recorder
	random *rand.Rand
	gap    time.Duration
	now    time.Time
}

// play records a period in which a share of the requests gets a status, and reports whether the route is then a fault.
func (g *generatedRoute) play(period time.Duration, share float64, status int) bool {
	for end := g.now.Add(period); g.now.Before(end); {
		g.now = g.now.Add(time.Duration((0.5 + g.random.Float64()) * float64(g.gap)))
		q := Request{Sent: true, Responded: true, Status: http.StatusOK}
		if g.random.Float64() < share {
			q.Status = status
		}
		q.Failed, q.Refused = q.Status >= 500, Refuses(q.Status, http.MethodGet, false)
		g.Record(&q, g.now)
	}
	return IsFault(&Merge(Brief([]trafficwire.Route{g.Report(g.now)}))[0])
}

func TestGeneratedRoutesAreAFaultOnlyWhileNearlyAllRequestsFail(t *testing.T) {
	for seed := *firstSeed; seed < *firstSeed+25; seed++ {
		random := rand.New(rand.NewPCG(seed, 0))
		g := generatedRoute{random: random, gap: 10 * time.Second / time.Duration(1+random.IntN(200)), now: time.Unix(1e9, 0)}
		for _, step := range []struct {
			period time.Duration
			share  float64
			status int
			want   bool
		}{
			{time.Minute, 0.05, 500, false},
			{time.Minute, 1, 404, false},
			{2 * time.Minute, 1, 500, true},
			{25 * time.Second, 0, 500, false},
			{time.Minute, 0.4, 401, false}, // Git asks without credentials first
			{3 * time.Minute, 1, 401, true},
		} {
			if got := g.play(step.period, step.share, step.status); got != step.want {
				t.Errorf("seed %d, a request in %v: got %v after %+v", seed, g.gap, got, step)
			}
		}
	}
}

func TestSharedClientLibraryIsNotTheTopClient(t *testing.T) {
	var r Recorder
	now := time.Unix(1e9, 0)
	for i := range 11 {
		r.Record(&Request{User: fmt.Sprint("user-", i%10), UserAgent: "node", Sent: true, Work: time.Second}, now)
	}
	if _, got := Causes(&Merge([]trafficwire.Route{r.Report(now)})[0]); got != "user-0 (18% of the demand)" {
		t.Errorf("got %s", got)
	}
}

func TestOneTimeoutDoesNotHideAnOverload(t *testing.T) {
	counts := trafficwire.Counts{Requests: 100, GaveUp: 99, Failed: 1}
	route := trafficwire.Route{Name: "site", OverloadedSince: 1, Recent: counts, LastMinute: counts}
	if got := Merge([]trafficwire.Route{route})[0].Summary; !strings.HasPrefix(got, "site is overloaded") {
		t.Errorf("got %s", got)
	}
}
