package worker_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store/storetest"
)

// scenarios describes the jobs of the fault tests by key: the target's responses, how often the webhook receiver fails, and the
// expected result.
type scenario struct {
	answers  []dispatch.Outcome
	retries  int
	listens  bool
	confirms bool
	hooks    []int // the webhook receiver's responses
	status   job.Status
	webhook  job.WebhookState
}

func scenarios() map[string]scenario {
	ok, busy, reset := answer(200), answer(503), broken(job.ConnReset, egress.Reset)
	return map[string]scenario{
		"simple":      {answers: []dispatch.Outcome{ok}, hooks: []int{200}, status: job.Completed, webhook: job.WebhookDelivered},
		"retried":     {answers: []dispatch.Outcome{busy, reset, ok}, retries: 4, hooks: []int{200}, status: job.Completed, webhook: job.WebhookDelivered},
		"fails":       {answers: []dispatch.Outcome{busy, busy}, retries: 1, hooks: []int{200}, status: job.Failed, webhook: job.WebhookDelivered},
		"confirmed":   {answers: []dispatch.Outcome{ok}, listens: true, confirms: true, status: job.Completed, webhook: job.WebhookSkipped},
		"unconfirmed": {answers: []dispatch.Outcome{ok}, listens: true, hooks: []int{200}, status: job.Completed, webhook: job.WebhookDelivered},
		"owed":        {answers: []dispatch.Outcome{ok}, hooks: []int{503, 200}, status: job.Completed, webhook: job.WebhookDelivered},
		"rejected":    {answers: []dispatch.Outcome{ok}, hooks: []int{410}, status: job.Completed, webhook: job.WebhookRejected},
	}
}

// trial runs all scenarios on a node with a failing store. It checks that no job is lost, that none runs or is delivered more
// often than necessary, and that nothing is left behind.
func trial(t *testing.T, breaks func(*storetest.Disk)) {
	bubble(t, func(t *testing.T) {
		r := newFixture(t, options{})
		all, ids := scenarios(), map[string]job.ID{}
		r.target.script = func(ctx context.Context, s sent) dispatch.Outcome {
			for key, id := range ids {
				if id.String() == s.ID {
					return answers(all[key].answers...)(ctx, s)
				}
			}
			t.Errorf("request for an unknown job: %s", s.ID)
			return answer(200)
		}
		r.receiver.script = func(n int, body string) int {
			for key, id := range ids {
				if hooks := all[key].hooks; strings.Contains(body, id.String()) && n <= len(hooks) {
					return hooks[n-1]
				}
			}
			return 200
		}
		breaks(r.disk)
		for key, f := range all {
			id := r.accepted(request("user-"+key[:1], key, retries(f.retries)))
			ids[key] = id
			if f.listens {
				r.listen(id, f.confirms)
			}
		}
		r.start()
		defer r.stop()
		r.settled()
		for key, f := range all {
			r.fulfilled(key, ids[key], f)
		}
	})
}

// accepted submits a job as a client would, retrying until the job is acknowledged.
func (r *fixture) accepted(q *job.Request) job.ID {
	r.t.Helper()
	for range 1000 {
		got, err := r.intake.Submit(r.t.Context(), intake.Submission{Request: q})
		if err == nil {
			r.ids = append(r.ids, got.ID)
			return got.ID
		}
		if !fault.Is(err, fault.Unavailable) {
			r.t.Fatal(err)
		}
		time.Sleep(time.Second)
	}
	r.t.Fatal("never accepted")
	return job.ID{}
}

func (r *fixture) fulfilled(key string, id job.ID, f scenario) {
	r.t.Helper()
	s := r.get(id)
	if s.State.Phase() != f.status || s.Webhook.State != f.webhook || len(s.State.Attempts) != len(f.answers) {
		r.t.Errorf("%s: got %+v, %+v", key, s.State, s.Webhook)
	}
	if n := len(r.target.of(id)); n != len(f.answers) {
		r.t.Errorf("%s: %d calls, want %d", key, n, len(f.answers))
	}
	if n := len(r.receiver.got(id)); n != len(f.hooks) {
		r.t.Errorf("%s: %d webhooks, want %d", key, n, len(f.hooks))
	}
}

// Each store operation fails once or repeatedly, on early or later calls, with the write applied or not.
func TestFaultsOfEveryStep(t *testing.T) {
	for _, method := range []string{"Insert", "Begin", "Retry", "Finish", "Settle", "Requeue", "Postpone"} {
		for _, landed := range []bool{false, true} {
			for _, n := range []int{1, 3, 12} {
				for _, skip := range []int{0, 2} {
					t.Run(fmt.Sprintf("%s/landed=%v/%d after %d", method, landed, n, skip), func(t *testing.T) {
						trial(t, func(d *storetest.Disk) { d.SetFault(after(method, skip, storetest.Failing(method, n, landed))) })
					})
				}
			}
		}
	}
}

// after lets the first calls of a method succeed.
func after(method string, skip int, f storetest.Fault) storetest.Fault {
	return func(m string) (bool, error) {
		if m == method && skip > 0 {
			skip--
			return true, nil
		}
		return f(m)
	}
}

// All store operations fail for a while, with some of the writes applied anyway.
func TestFaultsOfAllSteps(t *testing.T) {
	for _, d := range []time.Duration{time.Second, 10 * time.Second, 10 * time.Minute} {
		for _, odd := range []int{0, 1, 2} {
			t.Run(fmt.Sprintf("%v/%d", d, odd), func(t *testing.T) {
				trial(t, func(disk *storetest.Disk) {
					calls, start := 0, time.Now()
					disk.SetFault(func(m string) (bool, error) {
						calls++
						if m == "Expire" || time.Since(start) > d {
							return true, nil
						}
						return odd == 2 || odd == 1 && calls%2 == 1, storetest.ErrDisk
					})
				})
			})
		}
	}
}

// The store fails at random.
func TestFaultsNowAndThen(t *testing.T) {
	for seed := range uint64(20) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			trial(t, func(disk *storetest.Disk) {
				draw := rand.New(rand.NewPCG(seed, 0))
				disk.SetFault(func(m string) (bool, error) {
					if draw.IntN(3) > 0 {
						return true, nil
					}
					return draw.IntN(2) == 0, storetest.ErrDisk
				})
			})
		})
	}
}
