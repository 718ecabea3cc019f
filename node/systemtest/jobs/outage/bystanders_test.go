package outage_test

import (
	"flag"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

var (
	firstSeed = flag.Uint64("seed", 1, "first seed of the generated workloads")
	seeds     = flag.Uint64("seeds", 10, "number of generated workloads")
)

// workload is traffic to a host that works, of which a part fails.
type workload struct {
	seed         uint64
	fault        string
	share        float64 // of the jobs that have the fault
	users, slots int
	rps          float64
	gap, latency time.Duration
}

func generate(seed uint64) workload {
	r := rand.New(rand.NewPCG(seed, 0))
	return workload{
		seed: seed, fault: []string{"poison", "user", "path", "port", "flaky"}[seed%5], share: []float64{0.1, 0.5, 0.9}[r.IntN(3)],
		users: []int{1, 3, 20}[r.IntN(3)], slots: []int{1, 10}[r.IntN(2)], rps: []float64{2, 50}[r.IntN(2)],
		gap: []time.Duration{0, time.Second, 20 * time.Second}[r.IntN(3)], latency: []time.Duration{0, 3 * time.Second}[r.IntN(2)],
	}
}

func (w workload) answer(r nodetest.Request) nodetest.Reply {
	draw := rand.New(rand.NewPCG(w.seed, uint64(crc32.ChecksumIEEE([]byte(r.Path+"#"+r.Header.Get("X-Aqueduct-Attempt")))))).Float64()
	if string(r.Body) == "bad" || w.fault == "flaky" && draw < w.share/2 && strings.Contains(r.Path, "items") {
		return nodetest.Status(502)
	}
	return nodetest.Status(200).Late(w.latency)
}

// spoil gives a job the workload's fault.
func (w workload) spoil(sub *client.Submission) {
	sub.Body = []byte("bad")
	switch w.fault {
	case "user":
		sub.UserID = "spoiled"
	case "path":
		sub.URL += "/export"
	case "port":
		sub.URL = "http://target.test:81/"
	}
}

// run returns the time of each bystander that has completed, by its number.
func (w workload) run(t *testing.T, edit ...func(*node.Config)) map[int]time.Duration {
	took := make(map[int]time.Duration)
	play(t, func(_ *testing.T, s *fixture.Stage) {
		s.Target.Answer(w.answer)
		r := rand.New(rand.NewPCG(w.seed, 1))
		var ids []string
		for i := range 100 {
			job := []func(*client.Submission){
				fixture.NoWebhook, fixture.User(fmt.Sprint(r.IntN(w.users))), fixture.To(s.Target.URL(fmt.Sprint("/items/", i))),
			}
			if w.fault != "flaky" && r.Float64() < w.share {
				s.Submit(append(job, w.spoil)...)
			} else {
				ids = append(ids, s.Submit(job...))
			}
			time.Sleep(time.Duration(r.ExpFloat64() * float64(w.gap)))
		}
		for i, id := range ids {
			if j := s.Ended(id); j.Status == "completed" {
				took[i] = time.Duration(j.Progress.ElapsedMS) * time.Millisecond
			}
		}
	}, append(edit, fixture.Takes(w.rps, w.slots))...)
	return took
}

func TestGeneratedFaultsDelayNoBystander(t *testing.T) {
	for i := range *seeds {
		w := generate(*firstSeed + i)
		base, got := w.run(t, withoutHold), w.run(t)
		var usual, delay, worst time.Duration // the first two are means
		for job, without := range base {
			took, ok := got[job]
			if !ok {
				t.Errorf("%+v: job %d completes only without the hold", w, job)
			}
			n := time.Duration(len(base))
			usual, delay, worst = usual+without/n, delay+(took-without)/n, max(worst, took-without)
		}
		report := t.Logf // the jitter of retries moves single jobs by seconds even between two runs without the hold
		if delay > min(usual/10+500*time.Millisecond, 2*time.Second) {
			report = t.Errorf
		}
		report("%+v: jobs take %v without the hold, which delays them by %v, and one by %v", w, usual, delay, worst)
	}
}

func TestMistypedURLFailsQuickly(t *testing.T) {
	play(t, func(t *testing.T, s *fixture.Stage) {
		for _, url := range []string{"http://target.test:81/", "http://traget.test/"} {
			if j := s.Ended(s.Submit(fixture.To(url))); len(j.Attempts) != 5 || j.Progress.ElapsedMS > 17_000 {
				t.Errorf("%s went %q in %d ms", url, fixture.Story(j), j.Progress.ElapsedMS)
			}
		}
	})
}

func TestRetryOfAnotherUserGetsATrialBesideABacklogThatFails(t *testing.T) {
	play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(func(r nodetest.Request) nodetest.Reply {
			if r.Header.Get("X-Tenant") == "bob" && r.Header.Get("X-Aqueduct-Attempt") != "1" {
				return nodetest.Status(200)
			}
			return nodetest.Status(502)
		})
		submit(s, 400, 2)
		time.Sleep(2 * time.Minute)
		within(t, 20*time.Second, "the retry", func() { wantDelivered(t, s, []string{s.Submit(fixture.Labelled("bob", 0))}) })
	})
}

func TestHungDeliveriesLetOneOfAnotherUserPass(t *testing.T) {
	play(t, func(t *testing.T, s *fixture.Stage) {
		isSlow := func(r nodetest.Request) bool { return r.Path == "/slow" }
		s.Receiver.Answer(func(r nodetest.Request) nodetest.Reply {
			if isSlow(r) {
				return nodetest.Status(200).Late(100 * time.Second)
			}
			return nodetest.Status(200).Late(time.Second)
		})
		toSlow := func(sub *client.Submission) { sub.WebhookURL = s.Receiver.URL("/slow") }
		slow := []string{s.Submit(toSlow), s.Submit(toSlow)}
		time.Sleep(2 * time.Second)
		others := submit(s, 3, 3)
		if time.Sleep(7 * time.Second); s.Receiver.MostOpen() != 1 {
			t.Errorf("the limit was exceeded before 10 s")
		}
		within(t, 6*time.Second, "the other users' webhooks", func() { wantDelivered(t, s, others) })
		if sent := s.Receiver.Requests(); s.Receiver.MostOpen() != 2 || slices.ContainsFunc(sent[2:], isSlow) {
			t.Errorf("the receiver has had %d requests, %d at once", len(sent), s.Receiver.MostOpen())
		}
		for _, id := range slow {
			fixture.WantStory(t, s.Settled(id), "completed 200: 200; delivered after 1")
		}
	}, fixture.Takes(2, 1))
}

func TestSlowReceiverThatRejectsTheExtraDeliveryLosesNone(t *testing.T) {
	play(t, func(t *testing.T, s *fixture.Stage) {
		var busyUntil atomic.Int64
		s.Receiver.Answer(func(r nodetest.Request) nodetest.Reply {
			if r.At.UnixNano() < busyUntil.Load() {
				return nodetest.Status(409)
			}
			busyUntil.Store(r.At.Add(15 * time.Second).UnixNano())
			return nodetest.Status(200).Late(15 * time.Second)
		})
		before := len(s.Receiver.Requests())
		wantDelivered(t, s, submit(s, 6, 6))
		if sent := len(s.Receiver.Requests()) - before; sent != 7 {
			t.Errorf("six webhooks took %d requests, want one more", sent)
		}
	}, fixture.Takes(2, 1))
}

func TestReleasedPoisonJobsDelayNoNewJob(t *testing.T) {
	play(t, func(t *testing.T, s *fixture.Stage) {
		w := workload{fault: "poison"}
		s.Target.Answer(w.answer)
		var poison []string
		for range 30 {
			poison = append(poison, s.Submit(w.spoil))
			time.Sleep(10 * time.Second)
		}
		for range 6 {
			within(t, 5*time.Second, "a good job", func() { s.Ended(s.Submit(fixture.NoWebhook)) })
			time.Sleep(5 * time.Second)
		}
		for _, id := range poison {
			s.Ended(id)
		}
	}, fixture.Takes(2, 1))
}

func TestDeadPathDoesNotThrottleItsTenant(t *testing.T) {
	play(t, func(t *testing.T, s *fixture.Stage) {
		end := atPath("/billing", nodetest.Status(502))(s.Target)
		var held []string
		for i := range 100 {
			held = append(held, s.Submit(fixture.To(s.Target.URL("/billing"))))
			if i%10 == 3 {
				within(t, 2*time.Second, "a good job", func() { s.Ended(s.Submit(fixture.NoWebhook)) })
			}
			time.Sleep(5 * time.Second)
		}
		end()
		wantDelivered(t, s, held)
	}, fixture.Takes(2, 1))
}

func TestPoisonJobsAtTheEndOfABacklogAreNoOutage(t *testing.T) {
	play(t, func(t *testing.T, s *fixture.Stage) {
		w := workload{fault: "poison"}
		s.Target.Answer(w.answer)
		var poison []string
		for range 4 {
			poison = append(poison, s.Submit(w.spoil))
			s.Submit()
		}
		for _, id := range poison {
			if j := s.Ended(id); len(j.Attempts) != 5 || j.Progress.ElapsedMS > 17_000 {
				t.Errorf("a poison job went %q in %d ms", fixture.Story(j), j.Progress.ElapsedMS)
			}
		}
	}, retriesOfTheEntry(4))
}

func TestRetryAfterOfAnErrorDelaysOnlyItsJob(t *testing.T) {
	for _, code := range []int{500, 502} {
		play(t, func(t *testing.T, s *fixture.Stage) {
			end, failed := replyWith(nodetest.Status(code).With("Retry-After", "60"))(s.Target), s.Submit()
			time.Sleep(time.Second)
			end()
			within(t, time.Second, "the user's next job", func() { s.Ended(s.Submit()) })
			if j := s.Settled(failed); j.Status != "completed" || j.Progress.ElapsedMS < 60_000 {
				t.Errorf("the job went %q in %d ms", fixture.Story(j), j.Progress.ElapsedMS)
			}
		})
	}
}

func TestInvalidRequestDoesNotEndAHold(t *testing.T) {
	play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(func(r nodetest.Request) nodetest.Reply {
			if string(r.Body) == "invalid" {
				return nodetest.Status(400)
			}
			return nodetest.Status(500)
		})
		var ids []string
		for second := range 90 {
			ids = append(ids, submit(s, 2, 2)...)
			if second%3 == 2 {
				s.Submit(func(sub *client.Submission) { sub.Body = []byte("invalid") })
			}
			time.Sleep(time.Second)
		}
		s.Target.Reply(nodetest.Status(200))
		wantDelivered(t, s, ids)
	})
}
