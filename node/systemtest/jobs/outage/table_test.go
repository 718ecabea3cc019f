package outage_test

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// An outage is a fault at a host that has worked, the work that meets it, and what must become of that work.
type outage struct {
	settings string // of the target and the receiver
	fault    fault
	lasts    time.Duration // 0 if the fault stays
	jobs     int
	gap      time.Duration // between two jobs
	edit     func(*client.Submission)
	beside   string // a path that gets a good job every two seconds
	webhooks bool   // the receiver has the fault
	four     bool   // the jobs have 4 retries, like those for which something waits

	// All work succeeds within this time after the fault, or fails within it after a fault that stays has begun.
	within time.Duration
	fails  bool
	after  time.Duration // no job fails earlier
	lost   int           // jobs whose last attempts may be spent on trials
	sends  int           // the most requests of one job that may reach the server; 0 means any number
}

func status(code int) fault { return replyWith(nodetest.Status(code)) }

func retryIn(code int, seconds string) fault {
	return replyWith(nodetest.Status(code).With("Retry-After", seconds))
}

// atPath fails the requests for a path that are not marked as good.
func atPath(path string, reply nodetest.Reply) fault {
	return func(s *nodetest.Server) func() {
		s.Answer(func(r nodetest.Request) nodetest.Reply {
			if strings.HasPrefix(r.Path, path) && string(r.Body) != "good" {
				return reply
			}
			return nodetest.Status(200)
		})
		return func() { s.Reply(nodetest.Status(200)) }
	}
}

func ordered(sub *client.Submission) { sub.UserID, sub.OrderKey = "ada", "customer-7" }

// ownPath gives each job a path that does not look like an ID.
func ownPath(sub *client.Submission) {
	sub.URL += "/" + strings.Map(func(r rune) rune { return 'a' + r%26 }, sub.IdempotentKey)
}

func dueIn(d time.Duration) func(*client.Submission) {
	return func(sub *client.Submission) { sub.ExecuteBefore = time.Now().Add(d).UnixMilli() }
}

func outages() map[string]outage {
	const s, m, h = time.Second, time.Minute, time.Hour
	reset, hang := replyWith(nodetest.Reset()), replyWith(nodetest.Hang())
	billing, slow502 := atPath("/billing", nodetest.Status(502)), replyWith(nodetest.Status(502).Late(8*s))
	maintenance := replyWith(nodetest.Status(503).With("Retry-After", "2"))
	return map[string]outage{
		"a quiet application is deployed":    {fault: badGateway, lasts: 40 * s, jobs: 2, within: 35 * s, sends: 7},
		"one service behind a gateway":       {fault: billing, lasts: 30 * m, jobs: 20, beside: "/mail", within: 5 * m, sends: 10},
		"one job of a service":               {fault: billing, lasts: 5 * m, jobs: 1, beside: "/mail", within: 5 * m, sends: 10},
		"a CDN has no origin":                {fault: status(521), lasts: 30 * m, jobs: 100, within: 20 * s},
		"a CDN has no tunnel":                {fault: status(530), lasts: 40 * s, jobs: 1, within: 35 * s},
		"a proxy closes connections":         {fault: reset, lasts: 5 * m, jobs: 1, within: 5 * m, sends: 10},
		"a database is lost":                 {four: true, fault: status(500), lasts: 5 * m, jobs: 20, gap: s, within: m, sends: 5},
		"a target hangs":                     {fault: hang, settings: "timeout: 2s", lasts: m, jobs: 20, gap: s, within: 20 * s, sends: 5},
		"a proxy's workers time out":         {fault: slow502, lasts: 5 * m, jobs: 20, within: 30 * s, sends: 5},
		"only last attempts are left":        {four: true, fault: status(500), lasts: 10 * m, jobs: 12, gap: s, within: 3 * m, sends: 5, lost: 2},
		"an order key":                       {fault: badGateway, lasts: 10 * m, jobs: 10, edit: ordered, within: 5 * m, sends: 12},
		"an order key cannot connect":        {fault: refuse, lasts: 50 * m, jobs: 10, edit: ordered, within: 20 * s},
		"three jobs":                         {fault: badGateway, lasts: 59 * m, jobs: 3, within: 2 * m, sends: 21},
		"three jobs in maintenance":          {four: true, fault: maintenance, lasts: 12 * m, jobs: 3, within: 20 * s},
		"one job obeys Retry-After":          {fault: maintenance, lasts: 5 * m, jobs: 1, within: 3 * s},
		"each job has its own path":          {fault: badGateway, lasts: 30 * m, jobs: 30, edit: ownPath, within: 25 * s},
		"jobs near their deadline":           {fault: badGateway, lasts: 19 * m, jobs: 3, edit: dueIn(20 * m), within: m},
		"a longer hold":                      {fault: badGateway, settings: "hold_while_down: 12h", lasts: 3 * h, jobs: 5, within: 5 * m},
		"more retries":                       {fault: badGateway, lasts: 2 * m, jobs: 2, edit: retries(5), within: 2 * m, sends: 6},
		"more retries cannot connect":        {fault: refuse, lasts: 50 * m, jobs: 2, edit: retries(4), within: 20 * s},
		"retries without end":                {fault: badGateway, lasts: 2 * h, jobs: 5, edit: retries(-1), within: 6 * m},
		"an entry with more retries":         {fault: badGateway, settings: "max_retries: 5", lasts: 59 * m, jobs: 3, within: 5 * m, sends: 21},
		"an entry with endless retries":      {fault: status(500), settings: "max_retries: -1", lasts: 3 * h, jobs: 2, within: 6 * m, sends: 46},
		"a gateway times out":                {four: true, fault: status(504), lasts: 5 * m, jobs: 5, within: 5 * m, sends: 5},
		"a brief deploy with own retries":    {fault: badGateway, lasts: 13 * s, jobs: 1, edit: retries(4), within: 20 * s},
		"a CDN's error has Retry-After":      {fault: retryIn(502, "60"), lasts: 8 * m, jobs: 1, within: 5 * m, sends: 9},
		"a server asks for short waits":      {fault: retryIn(500, "5"), lasts: 40 * s, jobs: 8, within: m, sends: 5},
		"a server says that it is too early": {fault: retryIn(425, "5"), lasts: 40 * s, jobs: 30, within: 20 * s, sends: 5},
		"a server asks for no wait":          {fault: retryIn(500, "0"), lasts: m, jobs: 1, edit: retries(-1), within: 10 * s, sends: 7},
		"a receiver asks for short waits":    {webhooks: true, fault: retryIn(500, "2"), lasts: 40 * s, jobs: 2, within: m, sends: 7},
		"a receiver is deployed":             {webhooks: true, fault: badGateway, lasts: 50 * m, jobs: 3, within: 6 * m, sends: 21},
		"a receiver has lost its database":   {webhooks: true, fault: status(500), lasts: 30 * m, jobs: 20, within: 20 * s, sends: 11},
		"a receiver with more retries":       {webhooks: true, fault: refuse, lasts: 50 * m, jobs: 1, edit: retries(10), within: 20 * s},
		"a receiver with endless retries":    {webhooks: true, fault: refuse, lasts: 50 * m, jobs: 1, edit: retries(-1), within: 20 * s},

		"a handler fails for half an hour": {fault: status(500), lasts: 30 * m, jobs: 12, gap: s, within: 6 * m, sends: 15},
		"a poison job has 14 retries":      {fails: true, fault: badGateway, jobs: 1, after: 33 * m, within: 38 * m, sends: 15},
		"14 retries follow the hold":       {fails: true, fault: refuse, jobs: 5, after: h + 30*m, within: h + 40*m},

		"a host never returns":           {four: true, fails: true, fault: refuse, jobs: 5, after: h, within: h + m},
		"a server never returns":         {four: true, fails: true, fault: badGateway, jobs: 5, after: h, within: h + m, sends: 25},
		"a path never returns":           {four: true, fails: true, fault: billing, jobs: 5, beside: "/mail", after: h, within: h + 2*m, sends: 25},
		"a poison job at a quiet host":   {four: true, fails: true, fault: badGateway, jobs: 1, after: 10 * m, within: 11 * m, sends: 15},
		"a poison job at a busy path":    {four: true, fails: true, fault: billing, jobs: 1, beside: "/billing", within: 20 * s, sends: 7},
		"a job kills its server":         {fails: true, fault: atPath("/billing", nodetest.Reset()), jobs: 1, beside: "/mail", within: 20 * s},
		"three poison jobs time out":     {four: true, fails: true, fault: status(504), jobs: 3, after: 15 * m, within: 35 * m, sends: 5},
		"a job exhausts its worker":      {four: true, fails: true, fault: slow502, jobs: 1, within: m, sends: 5},
		"the hold is off":                {four: true, fails: true, fault: badGateway, settings: "hold_while_down: 0", jobs: 3, within: 17 * s, sends: 5},
		"an entry with fewer retries":    {fails: true, fault: refuse, settings: "max_retries: 1", jobs: 3, within: 6 * s},
		"a shorter hold":                 {four: true, fails: true, fault: badGateway, settings: "hold_while_down: 2m", jobs: 3, after: 2 * m, within: 3 * m},
		"fewer retries":                  {fails: true, fault: refuse, jobs: 3, edit: retries(3), within: 20 * s},
		"own retries cap the sends":      {fails: true, fault: badGateway, jobs: 3, edit: retries(5), within: 45 * m, sends: 6},
		"a webhook with fewer retries":   {fails: true, webhooks: true, fault: refuse, jobs: 1, edit: retries(4), within: 20 * s},
		"the receiver's hold is shorter": {fails: true, webhooks: true, fault: refuse, settings: "hold_while_down: 1m", jobs: 1, within: 17 * m},
	}
}

func TestOutages(t *testing.T) {
	for name, o := range outages() {
		t.Run(name, func(t *testing.T) {
			if o.four {
				o.settings = strings.Trim(o.settings+", max_retries: 4", ", ")
			}
			limits := "{" + strings.Trim("rps: 50, max_concurrent: 10, "+o.settings, ", ") + "}"
			fixture.PlayFile(t, "defaults: "+limits+"\nwebhooks: "+limits, o.play, keepForADay)
		})
	}
}

func (o outage) play(t *testing.T, s *fixture.Stage) {
	s.Settled(s.Submit())
	server := s.Target
	if o.webhooks {
		server = s.Receiver.Server
	}
	began, end := time.Now(), o.fault(server)
	var ids []string
	for i := range o.jobs {
		ids = append(ids, s.Submit(fixture.To(s.Target.URL("/billing")), fixture.User(fmt.Sprint("user-", i%20)), o.edited))
		time.Sleep(o.gap)
	}
	o.waitUntil(s, began.Add(cmp.Or(o.lasts, o.after)))
	if o.lasts > 0 || o.after > 0 {
		ids = slices.DeleteFunc(ids, func(id string) bool { return o.state(s.Get(id)) == "failed" })
		if lost := o.jobs - len(ids); lost > o.lost {
			t.Fatalf("after %v, %d jobs have failed", time.Since(began), lost)
		}
	}
	want, from := "failed", began
	if !o.fails {
		end()
		want, from = "done", time.Now()
	}
	o.waitUntil(s, from.Add(o.within))
	for _, id := range ids {
		if j := s.Get(id); o.state(j) != want {
			t.Fatalf("after %v, a job went %q, want %s", o.within, fixture.Story(j), want)
		}
	}
	if most := mostSends(server); o.sends > 0 && most > o.sends {
		t.Errorf("a job has reached the server %d times, want at most %d", most, o.sends)
	}
}

func (o outage) edited(sub *client.Submission) {
	if o.edit != nil {
		o.edit(sub)
	}
}

func (o outage) state(j client.Job) string {
	state := string(j.Status)
	if o.webhooks {
		state = string(j.Webhook.State)
	}
	if state == "completed" || state == "delivered" {
		return "done"
	}
	return state
}

func (o outage) waitUntil(s *fixture.Stage, end time.Time) {
	for o.beside != "" && time.Now().Before(end) {
		s.Submit(fixture.To(s.Target.URL(o.beside)), fixture.NoWebhook, func(sub *client.Submission) { sub.Body = []byte("good") })
		time.Sleep(min(2*time.Second, time.Until(end)))
	}
	time.Sleep(time.Until(end))
}
