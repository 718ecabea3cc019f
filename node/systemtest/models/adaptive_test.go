package models_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// inferenceServer makes the target run slots requests at a time, at 100 tokens a second each, and queue the others silently.
func inferenceServer(s *fixture.Stage, slots int, header ...string) {
	running := make(chan struct{}, slots)
	s.Target.Answer(func(r nodetest.Request) nodetest.Reply {
		tokens := 20 + r.N*37%200
		running <- struct{}{}
		time.Sleep(time.Duration(tokens) * 10 * time.Millisecond)
		<-running
		reply := nodetest.Status(http.StatusOK).Body(fmt.Sprintf(`{"usage": {"prompt_tokens": 9, "completion_tokens": %d}}`, tokens))
		if header != nil {
			reply = reply.With(header[0], header[1])
		}
		return reply
	})
}

func autoUpTo(maximum int) func(*node.Config) {
	return func(c *node.Config) {
		fixture.Takes(1000, maximum)(c)
		c.Targets.Default.Adaptive = true
	}
}

func TestAutoConcurrency(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		slots, maximum int
		header         []string
		least, most    float64
		source         string
	}{
		"falls to the capacity": {slots: 2, maximum: 100, least: 1, most: 4, source: "auto"},
		"rises to the capacity": {slots: 24, maximum: 100, least: 16, most: 64, source: "auto"},
		"obeys the maximum":     {slots: 24, maximum: 5, least: 5, most: 5, source: "configured"},
		"obeys a hint": {
			slots: 24, maximum: 100, header: []string{"X-Aqueduct-Max-Concurrent", "3"}, least: 3, most: 3, source: "X-Aqueduct-Max-Concurrent",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				inferenceServer(s, tt.slots, tt.header...)
				var last string
				for range 400 {
					last = s.Submit()
				}
				s.Until(time.Hour, "the last job", func() bool { return s.Get(last).Status == "completed" })
				targets, err := s.Node.Client().Targets(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				got := targets[slices.IndexFunc(targets, func(t client.Target) bool { return t.Host == "target.test" })].MaxConcurrent
				if got.Effective < tt.least || got.Effective > tt.most || got.Source != tt.source || got.Configured != float64(tt.maximum) ||
					tt.source == "auto" && !strings.Contains(got.Reason, "tokens/s with") {
					t.Errorf("max_concurrent is %+v", got)
				}
			}, autoUpTo(tt.maximum))
		})
	}
}
