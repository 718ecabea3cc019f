package models_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestViaTreatsASharedQuotaAsOne(t *testing.T) {
	for _, tt := range []struct {
		name                 string
		keys, models, quotas int
		organization         string // with N for the number of the quota
		burst                bool   // else the calls arrive at twice the rate of the quotas
		mostRejected         int64
		wantShared           bool
	}{
		{"one key", 1, 1, 1, "org", true, 1, false},
		{"two keys of one organization", 2, 1, 1, "org", true, 1, true},
		{"three keys of one organization", 3, 1, 1, "org", true, 3, true},
		{"two keys without the header", 2, 1, 1, "", false, 5, true},
		{"two models", 1, 2, 1, "org", false, 1, true},
		{"two organizations", 2, 1, 2, "orgN", true, 1, false},
		{"two projects with their own quotas", 2, 1, 2, "org", true, 1, false},
		{"independent keys without the header", 2, 1, 2, "", true, 1, false},
		{"independent models", 1, 2, 2, "org", false, 1, false},
	} {
		var backends []node.Backend
		for i := range tt.keys {
			backends = append(backends, node.Backend{URL: "http://a.test", Name: fmt.Sprint("key", i), APIKey: node.Secret(fmt.Sprint("secret-", i))})
		}
		t.Run(tt.name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.FromLoopback()
				limits := []func(nodetest.Request) (nodetest.Reply, bool){limitedBy(perMinute(60)), limitedBy(perMinute(60))}
				provider := startModelServer(s, "a.test", time.Second, func(r nodetest.Request) (nodetest.Reply, bool) {
					n := 0
					if r.Header.Get("Authorization") == "Bearer secret-1" || modelOf(r) == "m1" {
						n = tt.quotas - 1
					}
					reply, rejected := limits[n](r)
					return reply.With("Openai-Organization", strings.ReplaceAll(tt.organization, "N", fmt.Sprint(n))), rejected
				})
				start := time.Now()
				var calls []*fixture.ViaCall
				for i := range 150 {
					calls = append(calls, s.StartChats(1, fmt.Sprint("m", i%tt.models))...)
					if !tt.burst {
						time.Sleep(time.Second / time.Duration(2*tt.quotas))
					}
				}
				arrived := time.Since(start)
				fixture.WantAllServed(t, calls)
				took, rejected := time.Since(start), provider.refused.Load()
				least := max(arrived, time.Duration(150/tt.quotas-60)*time.Second) + time.Second
				t.Logf("%v, %d rejected", took, rejected)
				if took > least+3*time.Second || rejected > tt.mostRejected {
					t.Errorf("150 calls took %v with %d rejections; the least time is %v", took, rejected, least)
				}
				log := strings.Join(s.Node.Log(), "\n")
				if shared := strings.Count(log, "share one quota") > strings.Count(log, "quotas are separate"); shared != tt.wantShared {
					t.Errorf("the log reports a shared quota: %t", shared)
				}
			}, fixture.RouteWith(backends...))
		})
	}
}
