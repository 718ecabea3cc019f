package jobs_test

import (
	"testing"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestJobShowsWhereRedirectsHaveLed(t *testing.T) {
	fixture.OnBothStores(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(func(r nodetest.Request) nodetest.Reply {
			if r.Path == "/work" {
				return nodetest.Status(302).With("Location", "/login?next=work&token=secret")
			}
			return nodetest.Status(200)
		})
		if got, want := s.Settled(s.Submit()).FinalURL, s.Target.URL("/login?next=work&token=[redacted]"); got != want {
			t.Errorf("the final URL is %q, want %q", got, want)
		}
		if got := s.Settled(s.Submit(fixture.To(s.Target.URL("/other")))).FinalURL; got != "" {
			t.Errorf("without a redirect, the final URL is %q", got)
		}
	}, func(c *node.Config) { c.FollowRedirects = 3 })
}
