package demo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/client"
)

const (
	consolePool = "inference"
	// burstSeconds is the time between two bursts. The targets drain a burst in a little less.
	burstSeconds = 20
)

const consoleIntro = `The console is at %s/console/
  Routes   Alice's %d coding agents fill two GPU servers. See each server's cache hits.
  Users    Bob chats on the same servers. After two minutes, compare the two users' waits.
  Targets  A burst of jobs arrives every %d seconds, and leaves at each target's pace.
The servers and users are simulated. Press Ctrl-C to stop.
`

// consoleDemo keeps a node busy with simulated traffic, so that its console has something to show.
type consoleDemo struct {
	node *client.Client
	// steady has a configured limit, limited announces its limit in a header, and flaky fails some requests.
	steady, limited, flaky server
	// backend serves the members of the pool and receives the webhooks.
	backend server
	chat    consoleRoutes
	jobs    int // submitted so far
}

// Console keeps a node busy until ctx ends, and keeps its files in dir.
func Console(ctx context.Context, dir string, stdout io.Writer) (err error) {
	var d consoleDemo
	for s, respond := range map[*server]http.HandlerFunc{
		&d.steady: respondSlowly, &d.limited: respondWithLimit, &d.flaky: respondUnreliably, &d.backend: respondSlowly,
	} {
		*s, err = serve(ctx, respond)
		if err != nil {
			return err
		}
		defer s.Close() //nolint:revive // the servers run until the demo ends
	}
	routes, err := d.chat.start(ctx)
	defer d.chat.stop()
	if err != nil {
		return err
	}
	n, err := startNode(ctx, dir, routes+fmt.Sprintf("upstreams:\n  %q: {rps: 10, max_concurrent: 8}\n  %q: {rps: 20, max_concurrent: 4}\n"+
		"  %q: {rps: 5, max_concurrent: 4}\nwebhooks: {rps: 100, max_concurrent: 32}\n", d.steady.Addr, d.limited.Addr, d.flaky.Addr))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, n.Stop()) }()
	transport := &http.Transport{}
	defer transport.CloseIdleConnections()
	if d.node, err = client.New(n.URL, transport); err != nil {
		return err
	}
	fmt.Fprintf(stdout, consoleIntro, n.URL, agents, burstSeconds)
	ctx, stopAgents := context.WithCancel(ctx)
	defer stopAgents()
	d.chat.startAgents(ctx, transport, n.URL)
	for second := 0; ; second++ {
		if second%batchSeconds == 0 {
			if err := startBatch(ctx, transport, n.URL+"/via/provider"); err != nil {
				return cmp.Or(ctx.Err(), err)
			}
		}
		d.chat.tick(ctx, transport, n.URL, second)
		if err := d.tick(ctx, second); err != nil {
			return cmp.Or(ctx.Err(), err)
		}
		if !ctxtime.Sleep(ctx, time.Second) {
			return ctx.Err()
		}
	}
}

// tick sends the traffic of one second.
func (d *consoleDemo) tick(ctx context.Context, second int) error {
	for member, rps := range map[string]float64{"gpu-a": 4, "gpu-b": 2} {
		err := d.node.RegisterMember(ctx, consolePool, client.Registration{MemberID: member, Address: d.backend.url(member), CapacityRPS: rps})
		if err != nil {
			return err
		}
	}
	var batch []client.Submission
	add := func(count int, s client.Submission) {
		s.Method, s.WebhookURL = http.MethodPost, d.backend.url("results")
		s.Headers = map[string]string{"Authorization": "Bearer demo", "Content-Type": "application/json"}
		for range count {
			d.jobs++
			s.IdempotentKey = fmt.Sprintf("job-%d", d.jobs)
			batch = append(batch, s)
		}
	}
	add(rand.N(3), client.Submission{UserID: "carol", URL: d.flaky.url("invoices"), MaxRetries: new(1)})
	if second%burstSeconds < 3 {
		add(35+rand.N(20), client.Submission{UserID: "alice", URL: d.steady.url("embeddings")})
		add(20, client.Submission{UserID: "bob", URL: d.limited.url("search?q=rivers&api_key=demo")})
		add(10, client.Submission{UserID: "bob", PoolID: consolePool})
	}
	if len(batch) == 0 {
		return nil
	}
	_, err := d.node.SubmitBatch(ctx, batch) // the node may reject some jobs, because the user may pause a target for long
	return err
}

func respondSlowly(w http.ResponseWriter, r *http.Request) {
	if ctxtime.Sleep(r.Context(), 50*time.Millisecond+rand.N(200*time.Millisecond)) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintln(w, `{"ok": true}`)
	}
}

func respondWithLimit(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("X-Aqueduct-Rps", "4")
	respondSlowly(w, r)
}

func respondUnreliably(w http.ResponseWriter, r *http.Request) {
	if rand.N(4) == 0 {
		http.Error(w, "simulated failure", http.StatusInternalServerError)
		return
	}
	respondSlowly(w, r)
}
