package jobs_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

type waitPage struct {
	Jobs        []client.Job      `json:"jobs"`
	TooLarge    []string          `json:"too_large"`
	NotFound    []string          `json:"not_found"`
	Unavailable map[string]string `json:"unavailable"`
	took        time.Duration
}

func (p waitPage) ids() (ids []string) {
	for _, j := range p.Jobs {
		ids = append(ids, j.JobID)
	}
	return ids
}

func waitAs(s *fixture.Stage, token string, timeout time.Duration, ids ...string) (page waitPage) {
	s.T.Helper()
	body, _ := json.Marshal(map[string]any{"job_ids": ids, "timeout_ms": timeout.Milliseconds()})
	headers := map[string]string{}
	if token != "" {
		headers["X-Aqueduct-Token"] = token
	}
	began := time.Now()
	status, _, text := s.Send(http.MethodPost, "/jobs/wait", strings.NewReader(string(body)), headers)
	if err := json.Unmarshal([]byte(text), &page); status != http.StatusOK || err != nil {
		s.T.Fatalf("status %d, %v: %.200s", status, err, text)
	}
	page.took = time.Since(began)
	return page
}

const unknownID = "01a22bbc6d81c09be2a7730d5b1e4f90"

func TestWaitRespondsWhenAJobFinishesAndKeepsItsWebhook(t *testing.T) {
	fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, tenant string) {
		r.Target.Reply(nodetest.Text("answer"))
		for _, entry := range r.Nodes {
			r.Node = entry
			late := r.Submit(fixture.User(tenant), fixture.DelayedBy(time.Hour))
			soon := r.Submit(fixture.User(tenant), fixture.DelayedBy(40*time.Second))
			if got := waitAs(r.Stage, "", 3*time.Second, late, soon); len(got.Jobs) > 0 || got.took.Round(time.Second) != 3*time.Second {
				t.Errorf("at %s, the timeout gives %+v", entry.Name, got)
			}
			got := waitAs(r.Stage, "", time.Minute, late, soon, soon)
			if !slices.Equal(got.ids(), []string{soon}) || got.Jobs[0].Result.Body != "answer" || got.took.Round(time.Second) != 37*time.Second {
				t.Errorf("at %s: %+v", entry.Name, got)
			}
			fixture.WantStory(t, r.Settled(soon), "completed 200: 200; delivered after 1")
			got = waitAs(r.Stage, "", time.Minute, unknownID, late, "no ID", soon)
			if !slices.Equal(got.ids(), []string{soon}) || !slices.Equal(got.NotFound, []string{unknownID, "no ID"}) {
				t.Errorf("at %s, with unknown IDs: %+v", entry.Name, got)
			}
			time.AfterFunc(2*time.Second, func() { _, _ = entry.Client().Cancel(t.Context(), late) })
			if got = waitAs(r.Stage, "", time.Minute, late); len(got.Jobs) != 1 || got.took > 3*time.Second {
				t.Errorf("at %s, after a cancellation: %+v", entry.Name, got)
			}
		}
	})
}

func TestWaitHidesTheJobsOfOtherUsers(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		for _, n := range r.Nodes {
			n.Client().Token = fixture.APIToken
		}
		finished := r.Submit(fixture.User("bob"))
		waiting := r.Submit(fixture.User("bob"), fixture.DelayedBy(time.Hour))
		own := r.Submit(fixture.User("ada"))
		r.Settled(finished)
		r.Settled(own)
		for _, entry := range r.Nodes {
			r.Node = entry
			waitAs(r.Stage, fixture.BobsToken, 0, waiting) // the node now knows the job without a read
			got := waitAs(r.Stage, fixture.AdasToken, time.Minute, finished, waiting, own)
			if !slices.Equal(got.ids(), []string{own}) || !slices.Equal(got.NotFound, []string{finished, waiting}) {
				t.Errorf("at %s: %+v", entry.Name, got)
			}
		}
		time.Sleep(time.Hour)
	}, fixture.WithUserTokens, fixture.RequiresToken)
}

func TestWaitNamesTheJobsOfADeadNodeAndReturnsTheOthers(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		here := r.Submit(fixture.User(r.TenantOf(r.Nodes[0])))
		away := fixture.User(r.TenantOf(r.Nodes[1]))
		lost := []string{r.Submit(away, fixture.DelayedBy(time.Minute)), r.Submit(away, fixture.DelayedBy(time.Minute))}
		r.Settled(here)
		r.Nodes[1].Kill(fixture.Deaths()[0])
		got := waitAs(r.Stage, "", time.Minute, append(lost, here)...)
		if !slices.Equal(got.ids(), []string{here}) || len(got.NotFound) > 0 || got.took > time.Second {
			t.Errorf("beside a finished job: %+v", got)
		}
		if got = waitAs(r.Stage, "", time.Minute, lost...); len(got.Unavailable) != 2 || got.took < time.Second || got.took > 10*time.Second {
			t.Errorf("alone: %+v", got)
		}
		r.Nodes[1].Start()
		if j, err := r.Node.Client().Wait(t.Context(), lost[0]); err != nil || j.Status != job.Completed {
			t.Errorf("after the restart: %+v, %v", j, err)
		}
	})
}

func TestWaitLimitsTheBytesOfAPage(t *testing.T) {
	fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, tenant string) {
		medium, large := strings.Repeat("m", 900<<10), strings.Repeat("l", 2<<20)
		r.Target.Reply(nodetest.Text(large), nodetest.Text(medium))
		var ids []string
		for range 8 {
			ids = append(ids, r.Ended(r.Submit(fixture.User(tenant), fixture.NoWebhook)).JobID)
		}
		for _, entry := range r.Nodes {
			r.Node = entry
			got := waitAs(r.Stage, "", 0, ids...)
			if !slices.Equal(got.TooLarge, ids[:1]) || len(got.Jobs) != 5 || got.Jobs[4].Result.Body != medium {
				t.Errorf("at %s, %v are too large, and %d jobs are on the page", entry.Name, got.TooLarge, len(got.Jobs))
			}
			if j, err := entry.Client().Wait(t.Context(), ids[0]); err != nil || j.Result.Body != large {
				t.Errorf("at %s, Wait lacks the large result: %v", entry.Name, err)
			}
		}
	})
}

func TestWaitRejectsBadRequests(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		for body, want := range map[string]string{
			`{}`: "job_ids must have 1 to 1000 IDs, got 0",
			`{"job_ids": [` + strings.Repeat(`"a",`, 1000) + `"a"]}`: "job_ids must have 1 to 1000 IDs, got 1001",
			`{"job_ids": ["a"], "timeout_ms": 60001}`:                "timeout_ms must be 0 to 60000, got 60001",
			`{"job_ids": ["a"], "timeout": 1}`:                       `unknown field \"timeout\"`,
			`{"job_ids": ["a"], "timeout_ms": 1.5}`:                  `got 1.5 at \"/timeout_ms\"`,
			`{"job_ids": "a"}`:                                       `at \"/job_ids\"`,
			`{"job_ids": [`:                                          "unexpected EOF",
		} {
			if status, got := s.Ask(http.MethodPost, "/jobs/wait", body); status != http.StatusBadRequest || !strings.Contains(got, want) {
				t.Errorf("%.40s: %d %s", body, status, got)
			}
		}
	})
}

// countingTransport counts a client's requests.
type countingTransport struct {
	http.RoundTripper
	requests atomic.Int64
}

func (c *countingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	c.requests.Add(1)
	return c.RoundTripper.RoundTrip(r)
}

func countedClient(s *fixture.Stage) (*client.Client, *countingTransport) {
	counter := &countingTransport{RoundTripper: s.Transport("script.test")}
	c, _ := client.New(s.Node.URL(), counter)
	return c, counter
}

func TestConcurrentWaitsShareRequests(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		c, counter := countedClient(s)
		var waits sync.WaitGroup
		for i := range 300 {
			id := s.Submit(fixture.NoWebhook, fixture.DelayedBy(time.Duration(2+i%3)*time.Second))
			waits.Go(func() {
				if j, err := c.Wait(t.Context(), id); err != nil || j.JobID != id || j.Status != job.Completed {
					t.Errorf("%+v, %v", j, err)
				}
			})
		}
		never := s.Submit(fixture.NoWebhook, fixture.DelayedBy(time.Hour))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := c.Wait(ctx, never); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("after its deadline, Wait returns %v", err)
		}
		if _, err := c.Wait(t.Context(), unknownID); !fault.Is(err, fault.NotFound) {
			t.Errorf("for an unknown job, Wait returns %v", err)
		}
		if waits.Wait(); counter.requests.Load() > 200 {
			t.Errorf("%d requests for 300 jobs", counter.requests.Load())
		}
		time.Sleep(time.Hour)
	}, fixture.Takes(100_000, 1000))
}

// slowGateway ends a request after 10 s without a response, and delivers a body at 20 KB a second.
type slowGateway struct{ http.RoundTripper }

func (g slowGateway) RoundTrip(r *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithTimeout(r.Context(), 10*time.Second)
	defer cancel()
	resp, err := g.RoundTripper.RoundTrip(r.WithContext(ctx))
	if err != nil {
		return &http.Response{StatusCode: http.StatusGatewayTimeout, Body: http.NoBody}, nil // as a gateway
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	out, in := io.Pipe()
	go func() {
		for part := range slices.Chunk(body, 20<<10) {
			time.Sleep(time.Second)
			if _, err := in.Write(part); err != nil || r.Context().Err() != nil {
				break
			}
		}
		in.CloseWithError(r.Context().Err())
	}()
	return &http.Response{StatusCode: resp.StatusCode, Body: out}, err
}

func TestWaitSurvivesAnImpatientGatewayAndASlowLink(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text(strings.Repeat("x", 1<<20)))
		c, _ := client.New(s.Node.URL(), slowGateway{s.Transport("script.test")})
		if j, err := c.Wait(t.Context(), s.Submit(fixture.NoWebhook, fixture.DelayedBy(5*time.Minute))); err != nil || len(j.Result.Body) != 1<<20 {
			t.Errorf("the job is %s: %v", j.Status, err)
		}
	})
}

// rows returns jobs whose keys and bodies are their positions.
func rows(s *fixture.Stage, n int, edit func(int, *client.Submission)) func(func(client.Submission) bool) {
	return func(yield func(client.Submission) bool) {
		for i := range n {
			sub := s.Submission(fixture.NoWebhook)
			sub.IdempotentKey = fmt.Sprint(i)
			sub.Body = []byte(sub.IdempotentKey)
			if edit(i, &sub); !yield(sub) {
				return
			}
		}
	}
}

func TestMapKeepsTheOrderWithoutStallingBehindASlowJob(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		padding := strings.Repeat("x", 200<<10) // 60 of these exceed the memory for early results
		s.Target.Answer(func(r nodetest.Request) nodetest.Reply {
			if string(r.Body) == "7" {
				return nodetest.Status(http.StatusBadRequest)
			}
			return nodetest.Text(string(r.Body) + padding)
		})
		input := rows(s, 60, func(i int, sub *client.Submission) {
			if i == 0 {
				sub.DelayMS = 3_600_000
			}
		})
		for range 2 {
			var last client.MapProgress
			at := 0
			o := client.MapOptions{MaxUnfinished: 10, Progress: func(p client.MapProgress) {
				if last = p; p.Submitted-p.Finished > 10 {
					t.Errorf("too many are unfinished: %+v", p)
				}
			}}
			for j, err := range s.Node.Client().Map(t.Context(), input, o) {
				if want := fmt.Sprint(at); err != nil || j.IdempotentKey != want || at != 7 && j.Result.Body != want+padding {
					t.Fatalf("at %d: job %q, %v", at, j.IdempotentKey, err)
				}
				if at++; s.Calls() != 60 {
					t.Fatalf("the target has %d calls at result %d", s.Calls(), at)
				}
			}
			if want := (client.MapProgress{Submitted: 60, Finished: 60, Failed: 1}); at != 60 || last != want {
				t.Errorf("%d results, and the progress is %+v", at, last)
			}
		}
	}, fixture.Takes(1000, 10))
}

func TestMapWaitsOutAFullBacklogAndKeepsTheOrderOfAKey(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		input := rows(s, 40, func(i int, sub *client.Submission) {
			if i%2 == 0 {
				sub.OrderKey = "even"
			}
		})
		rejected, n := false, 0
		o := client.MapOptions{Unordered: true, Progress: func(p client.MapProgress) {
			rejected = rejected || fault.Is(p.Retrying, fault.Overloaded)
		}}
		for _, err := range s.Node.Client().Map(t.Context(), input, o) {
			if n++; err != nil {
				t.Fatal(err)
			}
		}
		var even []int
		for _, r := range s.Target.Requests() {
			if i, _ := strconv.Atoi(string(r.Body)); i%2 == 0 {
				even = append(even, i)
			}
		}
		if n != 40 || !rejected || len(even) != 20 || !slices.IsSorted(even) {
			t.Errorf("%d results, rejected: %v, the order is %v", n, rejected, even)
		}
	}, fixture.Takes(1, 1), func(c *node.Config) { c.Pacing.MaxPendingPerUpstream = 5 })
}

func TestMapNamesThePositionOfAnError(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		run := func(want string, edit func(*client.Submission)) {
			t.Helper()
			var last error
			results := 0
			input := rows(s, 5, func(i int, sub *client.Submission) {
				if i == 3 {
					edit(sub)
				}
			})
			for _, last = range s.Node.Client().Map(t.Context(), input, client.MapOptions{}) {
				results++
			}
			if e, ok := errors.AsType[*client.MapError](last); !ok || e.Position != 3 || results != 4 || !strings.Contains(e.Error(), want) {
				t.Errorf("want %q, got %v after %d results", want, last, results-1)
			}
		}
		run("method", func(sub *client.Submission) { sub.Method = "" })
		run("413", func(sub *client.Submission) { sub.Body = make([]byte, 2<<20) })
		s.Submit(fixture.NoWebhook, func(sub *client.Submission) { sub.IdempotentKey = "3" })
		run("payload_mismatch", func(*client.Submission) {})
	}, fixture.Takes(1000, 10))
}
