package routes

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/quota"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/userlimit"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/hop"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// waitingCall is a new call on a route with a max_wait of a minute. It is also its waiter's Queue.
type waitingCall struct {
	Queue
	*waiter
	estimate                         time.Duration
	draining, targetDown, keyStalled bool
	cancelled, abandoned             bool
}

func (c *waitingCall) Prospect(quota.Owner) quota.Prospect {
	return quota.Prospect{Stalled: c.keyStalled}
}

func (c *waitingCall) Abandon(job.Lane, job.ID, time.Time) { c.abandoned = true }

func (*waitingCall) WaitReason(job.Lane, job.ID, time.Time) (current, longest waitreason.Reason) {
	return waitreason.Rate, waitreason.Rate
}

func newWaitingCall() *waitingCall {
	c := new(waitingCall)
	s := &Service{cfg: Config{
		Queue: c, Clients: relay.New(relay.Config{}),
		Hold: func(string) (time.Duration, bool) { return 10 * time.Minute, c.targetDown },
		Cancel: func(context.Context, job.ID, string) (job.Snapshot, error) {
			c.cancelled = true
			return job.Snapshot{}, nil
		},
	}}
	q := &job.Request{UserID: "ada", Route: "r", URL: "http://target.test/", Relayed: true, Attached: true, Call: &job.Call{InputTokens: 1}}
	route := &routing.Route{Name: "r"}
	route.URL, route.MaxWait = q.URL, time.Minute
	c.waiter = s.newWaiter(route, Client{}, q)
	return c
}

func (c *waitingCall) reject(overtaken int, aboutRate bool) {
	c.progress = progress{rejection: &rejection{status: 429, at: time.Now(), aboutRate: aboutRate}, overtaken: overtaken}
}

// decision returns "waits", the status of the target's response, or the reason of the node's error.
func (c *waitingCall) decision(ctx context.Context) string {
	resp, _, err := c.check(ctx, func(time.Duration) time.Duration { return c.estimate }, c.draining)
	switch e, isFault := errors.AsType[*fault.Error](err); {
	case resp != nil:
		return fmt.Sprint(resp.Status)
	case err == nil:
		return "waits"
	case fault.Is(err, fault.Draining):
		return "draining"
	case isFault && e.Limit != nil:
		return e.Limit.Reason
	}
	return err.Error()
}

type giveUpCases map[string]struct {
	want    string
	arrange func(*waitingCall)
}

func (cases giveUpCases) run(t *testing.T) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		for name, tc := range cases {
			c := newWaitingCall()
			tc.arrange(c)
			if got := c.decision(t.Context()); got != tc.want || c.cancelled == (got == "waits") {
				t.Errorf("%s: got %q, job cancelled %t; want %q", name, got, c.cancelled, tc.want)
			}
			if c.abandoned != (tc.want == reasonClientTimeout && !c.targetDown) {
				t.Errorf("%s: reported as abandoned: %t", name, c.abandoned)
			}
		}
	})
}

func TestGivingUpBeforeAnAttempt(t *testing.T) {
	giveUpCases{
		"within max_wait":           {"waits", func(c *waitingCall) { c.estimate = 59 * time.Second }},
		"a new call needs a margin": {ReasonMaxWait, func(c *waitingCall) { c.estimate = 59900 * time.Millisecond }},
		"max_wait is over":          {ReasonMaxWait, func(*waitingCall) { time.Sleep(time.Minute) }},
		"the node drains":           {"draining", func(c *waitingCall) { c.draining = true }},
		"a stall needs an attempt":  {"waits", func(c *waitingCall) { c.keyStalled = true }},
		"an older call needs no margin": {"waits", func(c *waitingCall) {
			time.Sleep(10 * time.Second)
			c.estimate = 49900 * time.Millisecond
		}},
		"the client's timeout leaves no time to run": {reasonClientTimeout, func(c *waitingCall) {
			c.client.Timeout, c.estimate = 10*time.Second, 9*time.Second
		}},
		"a retry would miss max_wait too": {ReasonMaxWait, func(c *waitingCall) {
			c.client.Timeout, c.estimate = 10*time.Second, time.Hour
		}},
		"a call with an idempotency key outlives its client": {"waits", func(c *waitingCall) {
			c.client.Timeout, c.estimate, c.attached = time.Second, 9*time.Second, false
		}},
		"a resumable call outlives its client": {"waits", func(c *waitingCall) {
			c.client.Timeout, c.estimate, c.route.ResumeFor = time.Second, 9*time.Second, time.Minute
		}},
		"the signature has expired": {ReasonSignatureExpired, func(c *waitingCall) {
			c.client.SignatureExpiry = time.Now().Add(-1)
		}},
		"an estimate does not expire a signature": {"waits", func(c *waitingCall) {
			c.client.SignatureExpiry, c.estimate = time.Now().Add(time.Second), 9*time.Second
		}},
		"the user has no tokens left": {userlimit.ReasonTokensPerDay, func(c *waitingCall) {
			c.service.cfg.Users = &userlimit.Policy{
				Limits:      func(userlimit.Key) userlimit.Limits { return userlimit.Limits{TokensPerDay: 5} },
				TokensToday: func(string, string, time.Time) int64 { return 5 },
			}
		}},
	}.run(t)
}

func TestGivingUpAfterARejection(t *testing.T) {
	giveUpCases{
		"overtaken twice":                    {"waits", func(c *waitingCall) { c.reject(2, false) }},
		"overtaken three times":              {"429", func(c *waitingCall) { c.reject(3, false) }},
		"overtaken 11 times at a rate limit": {"waits", func(c *waitingCall) { c.reject(11, true) }},
		"overtaken 12 times at a rate limit": {"429", func(c *waitingCall) { c.reject(12, true) }},
		"the API key has stalled": {"429", func(c *waitingCall) {
			c.reject(0, true)
			c.keyStalled = true
		}},
		"the retry is due too late": {"429", func(c *waitingCall) {
			c.reject(0, true)
			c.progress.retryAt = time.Now().Add(time.Hour)
		}},
		"a spilled call returns to its region": {"429", func(c *waitingCall) {
			c.reject(0, true)
			c.client.hop = &hop.Envelope{Spilled: true}
		}},
	}.run(t)
}

func TestGivingUpWhileTheTargetIsDown(t *testing.T) {
	downFor := func(outage, clientTimeout time.Duration) func(*waitingCall) {
		return func(c *waitingCall) {
			c.targetDown, c.estimate, c.client.Timeout = true, time.Hour, clientTimeout
			c.progress.failure = &TargetError{Detail: "unreachable"}
			time.Sleep(outage)
		}
	}
	giveUpCases{
		"the hold extends max_wait":    {"waits", downFor(9*time.Minute, 0)},
		"the hold is over":             {"unreachable", downFor(10*time.Minute, 0)},
		"the hold outlasts the client": {reasonClientTimeout, downFor(9*time.Second, 10*time.Second)},
	}.run(t)
}

func TestPartOfATimeoutThatIsReservedForTheCall(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		took          []time.Duration
		overrun, want time.Duration
	}{
		"a fifth without history":          {want: 20 * s},
		"the upper quartile with a margin": {took: []time.Duration{50 * s, s, 10 * s, s, s}, want: 11050 * time.Millisecond},
		"longer calls do not count":        {took: []time.Duration{200 * s}, want: 20 * s},
		"at most nine tenths":              {took: []time.Duration{99 * s}, want: 90 * s},
		"at most half after an overrun":    {overrun: 80 * s, want: 50 * s},
	} {
		recent := timing{overrun: c.overrun}
		for _, took := range c.took {
			recent.responded(200, took)
		}
		if got := recent.reserve(&Client{Timeout: 100 * s}); got != c.want {
			t.Errorf("%s: reserved %v of 100 s, want %v", name, got, c.want)
		}
	}
}
