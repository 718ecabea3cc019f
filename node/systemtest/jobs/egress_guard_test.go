package jobs_test

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// The node never connects to a metadata address in any spelling, for a job or for its webhook. The job reports the cause at once.
func TestMetadataAddressesAreBlocked(t *testing.T) {
	for _, host := range []string{
		"169.254.169.254", "[::ffff:169.254.169.254]", "[64:ff9b::a9fe:a9fe]", "[2002:a9fe:a9fe::1]", "2852039166", "0xA9FEA9FE",
		"0251.0376.0251.0376", "metadata.google.internal", "[fd00:ec2::254]", "169.254.170.2", "innocent.test",
	} {
		t.Run(host, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				trap := s.Add(nodetest.NewServer(s.Net.MachineAt("innocent.test", "169.254.169.254"), "80"))
				url := "http://" + host + "/latest/meta-data/"

				start := time.Now()
				j := s.Settled(s.Submit(fixture.To(url)))
				fixture.WantStory(t, j, "failed 0: blocked_target; delivered after 1")
				if ended := time.UnixMilli(j.Attempts[0].StartedAt); !ended.Equal(start) {
					t.Errorf("the job ended %v after it came", ended.Sub(start))
				}
				j = s.Settled(s.Submit(func(sub *client.Submission) { sub.WebhookURL = url }))
				fixture.WantStory(t, j, "completed 200: 200; failed after 1")
				if j.Webhook.LastError != job.BlockedTarget {
					t.Errorf("webhook %+v", j.Webhook)
				}
				if n := len(trap.Requests()); n != 0 {
					t.Errorf("the address got %d requests", n)
				}
			})
		})
	}
}

// A URL with credentials is rejected at submission.
func TestCredentialsInURLsAreRejected(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		for name, edit := range map[string]func(*client.Submission){
			"url":         fixture.To("http://user:pw@target.test/"),
			"webhook_url": func(sub *client.Submission) { sub.WebhookURL = "http://user:pw@receiver.test/" },
		} {
			_, err := s.Node.Client().Submit(t.Context(), s.Submission(edit))
			var refused *client.Error
			if !errors.As(err, &refused) || refused.Status != 400 {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

// A node that is restricted to public addresses does not connect to private ones under any name, unless they are allowlisted.
func TestPublicModeBlocksPrivateAddresses(t *testing.T) {
	for _, addr := range []string{"10.1.2.3", "100.64.7.7", "192.168.0.9", "172.16.0.1", "127.0.0.1", "fdaa::3", "::1"} {
		ip := netip.MustParseAddr(addr)
		for _, allowed := range []string{"", netip.PrefixFrom(ip, ip.BitLen()).String(), "inside.test"} {
			t.Run(fmt.Sprint(addr, " allowed ", allowed), func(t *testing.T) {
				fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
					inside := s.Add(nodetest.NewServer(s.Net.MachineAt("inside.test", addr), "80"))
					j := s.Settled(s.Submit(fixture.To(inside.URL("/"))))
					want, calls := "failed 0: blocked_target; delivered after 1", 0
					if allowed != "" {
						want, calls = "completed 200: 200; delivered after 1", 1
					}
					fixture.WantStory(t, j, want)
					if n := len(inside.Requests()); n != calls {
						t.Errorf("%d requests came through", n)
					}
				}, func(c *node.Config) { c.Egress, c.EgressAllow = "public", strings.Fields(allowed) })
			})
		}
	}
}

// By default a redirect response is the job's result and is not followed.
func TestRedirectIsTheResultByDefault(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		for _, status := range []int{301, 302, 303, 307, 308} {
			for _, to := range []string{"/other", "http://other.test/", "http://169.254.169.254/", s.Target.URL("/work")} {
				s.Target.Reply(nodetest.Status(status).With("Location", to))
				end := "failed"
				if status == 303 {
					end = "completed"
				}
				fixture.WantStory(t, s.Settled(s.Submit()), fmt.Sprintf("%s %d: %d; delivered after 1", end, status, status))
			}
		}
		if n := len(s.Target.Requests()); n != 20 {
			t.Errorf("the target saw %d requests", n)
		}
	}, fixture.Takes(100, 1))
}

// When following redirects, the node resends the body, sends no secret to another host and checks each hop with the egress guard. A
// redirect loop ends with the last redirect as the result.
func TestFollowedRedirectsAreGuarded(t *testing.T) {
	secret := func(sub *client.Submission) {
		sub.Headers = map[string]string{"Authorization": "Bearer secret", "Cookie": "a=b", "X-Plain": "yes"}
	}
	for name, c := range map[string]struct {
		to    string
		want  string
		calls int // requests to the target
	}{
		"same host":  {"/other", "completed 200: 200; delivered after 1", 2},
		"other host": {"http://other.test/", "completed 200: 200; delivered after 1", 1},
		"metadata":   {"http://169.254.169.254/", "failed 0: blocked_target; delivered after 1", 1},
		"itself":     {"/work", "failed 307: 307; delivered after 1", 6},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				other := s.Fleet.Target("other.test")
				s.Target.Answer(func(r nodetest.Request) nodetest.Reply {
					if r.Path == "/other" {
						return nodetest.Text("there")
					}
					return nodetest.Status(307).With("Location", c.to)
				})
				fixture.WantStory(t, s.Settled(s.Submit(secret, retries(0))), c.want)
				calls := append(s.Target.Requests(), other.Requests()...)
				if n := len(s.Target.Requests()); n != c.calls {
					t.Errorf("the target saw %d requests", n)
				}
				for _, r := range calls {
					auth, cookie := r.Header.Get("Authorization"), r.Header.Get("Cookie")
					if kept := auth != "" && cookie != ""; string(r.Body) != "question" || r.Header.Get("X-Plain") != "yes" || kept != (r.Host == s.Target.Address) {
						t.Errorf("%s %s got %q, Authorization %q, Cookie %q", r.Host, r.Path, r.Body, auth, cookie)
					}
				}
			}, func(c *node.Config) { c.FollowRedirects = 5 })
		})
	}
}
