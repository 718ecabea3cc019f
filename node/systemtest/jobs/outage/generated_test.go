package outage_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// failures has each failure of the hold's table. "refused" stops the server instead.
func failures() map[string]nodetest.Reply {
	return map[string]nodetest.Reply{
		"refused":          {},
		"closed":           nodetest.Reset(),
		"502":              nodetest.Status(502),
		"502 Retry-After":  nodetest.Status(502).With("Retry-After", "60"),
		"503":              nodetest.Status(503),
		"503 Retry-After":  nodetest.Status(503).With("Retry-After", "300"),
		"521":              nodetest.Status(521),
		"502 after 8 s":    nodetest.Status(502).Late(8 * time.Second),
		"closed after 8 s": nodetest.Reset().Late(8 * time.Second),
		"504 after 10 s":   nodetest.Status(504).Late(10 * time.Second),
		"504 after 60 s":   nodetest.Status(504).Late(time.Minute),
		"524":              nodetest.Status(524).Late(100 * time.Second),
		"500":              nodetest.Status(500),
		"500 Retry-After":  nodetest.Status(500).With("Retry-After", "0"),
		"520 Retry-After":  nodetest.Status(520).With("Retry-After", "60"),
		"520":              nodetest.Status(520),
		"timeout":          nodetest.Hang(),
	}
}

// incident is a generated outage of the path /work, with the jobs that meet it.
type incident struct {
	seed               uint64
	failure            string
	lasts, gap         time.Duration
	jobs, users, nodes int
	ordered            bool
	partial            bool          // another path works, and has jobs
	defaultPace        bool          // 2 requests a second, one at a time
	restartAt          time.Duration // 0 if no node restarts
	killed             bool
}

func pick[T any](r *rand.Rand, values ...T) T { return values[r.IntN(len(values))] }

func generateIncident(seed uint64) incident {
	const s, m = time.Second, time.Minute
	r, names := rand.New(rand.NewPCG(seed, 2)), slices.Sorted(maps.Keys(failures()))
	in := incident{
		seed: seed, failure: names[seed%uint64(len(names))], lasts: pick(r, 10*s, 40*s, 2*m, 10*m, 30*m),
		jobs: pick(r, 1, 2, 3, 5, 10, 30, 60), users: pick(r, 1, 20), nodes: pick(r, 1, 1, 1, 3),
		ordered: r.Float64() < 0.2, partial: r.Float64() < 0.3, defaultPace: r.Float64() < 0.4,
	}
	spread := in.lasts / time.Duration(in.jobs)
	in.gap = pick(r, 0, 0, spread, min(5*s, spread))
	in.partial = in.partial && in.failure != "refused"
	if r.Float64() < 0.25 {
		in.restartAt = time.Duration(r.Float64() * float64(in.lasts))
		in.killed = in.nodes == 1 && r.Float64() < 0.5
	}
	return in
}

// allowedSends returns how many requests of one job fit the outage, with a backoff from 1 s to 5 minutes, and the one that succeeds.
// A restart begins the backoff again.
func (in incident) allowedSends() (sends int) {
	for at, wait := time.Duration(0), time.Second; at <= in.lasts; wait = min(2*wait, 5*time.Minute) {
		at += wait
		sends++
	}
	if in.restartAt > 0 {
		sends *= 2
	}
	return sends + 1
}

// run returns how many jobs have failed, and the most requests of one job.
func (in incident) run(t *testing.T, edit ...func(*node.Config)) (lost, sends int) {
	t.Helper()
	pace := fixture.Takes(50, 10)
	if in.defaultPace {
		pace = fixture.Takes(2, 1)
	}
	edit = append(edit, pace, keepForADay, func(c *node.Config) { c.FailedTTLSeconds = 86400 })
	if in.nodes == 1 {
		fixture.Play(t, func(_ *testing.T, s *fixture.Stage) { lost, sends = in.play(s, s.Node) }, edit...)
	} else {
		fixture.RunCluster(t, "static", in.nodes, func(_ *testing.T, r *fixture.Cluster) { lost, sends = in.play(r.Stage, r.Nodes...) }, edit...)
	}
	return lost, sends
}

func (in incident) play(s *fixture.Stage, nodes ...*nodetest.Node) (lost, sends int) {
	for _, id := range submit(s, 4*len(nodes), 20) {
		s.Settled(id)
	}
	time.Sleep(time.Minute) // the nodes exchange their known hosts
	end := atPath("/work", failures()[in.failure])
	if in.failure == "refused" {
		end = refuse
	}
	var background sync.WaitGroup
	restore := end(s.Target)
	background.Go(func() { time.Sleep(in.lasts); restore() })
	began, ids := time.Now(), make([]string, 0, in.jobs)
	restarted := in.restartAt == 0
	for tick := time.Duration(0); len(ids) < in.jobs || time.Since(began) < in.lasts; tick += 5 * time.Second {
		for len(ids) < in.jobs && time.Duration(len(ids))*in.gap < tick+5*time.Second {
			time.Sleep(time.Until(began.Add(time.Duration(len(ids)) * in.gap)))
			ids = append(ids, s.Submit(fixture.NoWebhook, in.job(len(ids))))
		}
		if in.partial && tick%max(5*time.Second, in.lasts/60) == 0 {
			s.Submit(fixture.NoWebhook, fixture.To(s.Target.URL("/mail")))
		}
		if !restarted && tick+5*time.Second > in.restartAt {
			restarted = true
			in.restart(nodes[len(nodes)-1])
		}
		time.Sleep(time.Until(began.Add(tick + 5*time.Second)))
	}
	background.Wait()
	for _, id := range ids {
		if j := s.Ended(id); j.Status != "completed" {
			lost++
		}
	}
	return lost, mostSends(s.Target)
}

func (in incident) job(i int) func(*client.Submission) {
	return func(sub *client.Submission) {
		sub.UserID = fmt.Sprint("user-", i%in.users)
		if in.ordered {
			sub.OrderKey = "customer-7"
		}
	}
}

func (in incident) restart(n *nodetest.Node) {
	n.MayFail, n.KeepsWork = true, true
	if in.killed {
		n.Kill(nodetest.ProcessDeath)
	} else {
		n.Stop()
	}
	n.Start()
}

// mustLoseNone reports whether the defaults must complete every job. An attempt that times out or breaks limits a job
// to 4 retries. No retry is used while the host refuses connections.
func (in incident) mustLoseNone() bool {
	return in.failure == "refused" || strings.HasPrefix(in.failure, "5")
}

// This test logs how many jobs fail with the defaults, and with an entry that allows only 4 retries.
func TestGeneratedOutages(t *testing.T) {
	type totals struct{ Jobs, LostByDefault, LostWithFour int }
	var covered, others totals
	var mostSends int
	for i := range max(*seeds, uint64(len(failures()))) {
		in := generateIncident(*firstSeed + i)
		t.Run(fmt.Sprint(in.seed, " ", in.failure), func(t *testing.T) {
			lost, sends := in.run(t)
			lostWithFour, _ := in.run(t, retriesOfTheEntry(4))
			endlessLost, endlessSends := in.run(t, retriesOfTheEntry(-1))
			sum, mayLose := &others, lostWithFour
			if in.mustLoseNone() {
				sum, mayLose = &covered, 0
			}
			sum.Jobs += in.jobs
			sum.LostByDefault += lost
			sum.LostWithFour += lostWithFour
			mostSends = max(mostSends, sends)
			report := t.Logf
			if lost > mayLose || endlessLost > 0 || max(sends, endlessSends) > in.allowedSends() {
				report = t.Errorf
			}
			report("%+v: %d lost, %d sends; %d lost with 4 retries; %d lost, %d sends with -1; %d sends are allowed",
				in, lost, sends, lostWithFour, endlessLost, endlessSends, in.allowedSends())
		})
	}
	t.Logf("refused or 5xx: %+v; others: %+v; at most %d sends", covered, others, mostSends)
}
