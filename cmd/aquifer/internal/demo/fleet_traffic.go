package demo

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
	"github.com/aquifer-fleet/aquifer/node/client"
)

// The clients of each region.
const (
	callInterval = time.Second / 6
	jobInterval  = time.Second / 2
	users        = 8
	fleetModel   = "small"
)

// traffic is the fleet's simulated clients, and the servers that they reach through the nodes.
type traffic struct {
	calls, jobs, messages *ledger
	gaps                  atomic.Int64 // replay gaps of WebSocket sessions

	// service is the address of the jobs' target, the webhook receiver and the WebSocket backend. They never fail.
	service string
	stopped atomic.Bool // the clients start nothing new
	clients sync.WaitGroup
}

func newTraffic() *traffic {
	return &traffic{calls: newLedger(), jobs: newLedger(), messages: newLedger()}
}

// modelHandler returns a region's model server. The prompt of a call is its ID.
func (t *traffic) modelHandler() http.Handler {
	return modelServer(map[string]*llmsim.Model{fleetModel: {Generate: func(c *llmsim.Call) {
		t.calls.ran(c.Prompt)
		generate(c)
	}}})
}

func (t *traffic) serviceHandler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /work/{id}", func(w http.ResponseWriter, r *http.Request) {
		t.jobs.ran(r.PathValue("id"))
		respondSlowly(w, r)
	})
	mux.HandleFunc("POST /results/{id}", func(_ http.ResponseWriter, r *http.Request) {
		var result struct{ Status string }
		if err := json.NewDecoder(r.Body).Decode(&result); err != nil {
			return // the node has died, and will deliver the result again
		}
		if result.Status == "completed" {
			t.jobs.end(r.PathValue("id"), nil)
		} else {
			t.jobs.end(r.PathValue("id"), fmt.Errorf("the webhook had the status %q", result.Status))
		}
	})
	mux.HandleFunc("GET /socket", t.serveSocket)
	return mux
}

// start starts the clients of a region. They run until ctx ends.
func (t *traffic) start(ctx context.Context, r *region) error {
	nodes, err := client.New(balancerURL, r.transport)
	if err != nil {
		return err
	}
	t.every(ctx, callInterval, func() { t.call(ctx, r) })
	t.every(ctx, jobInterval, func() { t.submit(ctx, r, nodes) })
	return t.startSessions(ctx, r)
}

// every calls send at an interval, each time in a new goroutine, so that a slow fleet does not slow its clients.
func (t *traffic) every(ctx context.Context, interval time.Duration, send func()) {
	t.clients.Go(func() {
		for ctxtime.Sleep(ctx, interval) && !t.stopped.Load() {
			t.clients.Go(send)
		}
	})
}

func (r *region) anyUser() string { return fmt.Sprintf("%s-user-%d", r.name, 1+rand.N(users)) }

func (t *traffic) call(ctx context.Context, r *region) {
	id := t.calls.begin()
	call := chat{routeURL: balancerURL + "/via/chat", user: r.anyUser(), model: fleetModel, prompt: id}
	err := retry(ctx, t.calls, id, func() error {
		header, err := call.send(ctx, r.transport)
		if served := r.servedIn[header.Get(regionHeader)]; served != nil {
			served.Add(1)
		}
		return err
	})
	if ctx.Err() == nil {
		t.calls.end(id, err)
	}
}

// submit submits a job. Its webhook ends it.
func (t *traffic) submit(ctx context.Context, r *region, nodes *client.Client) {
	id := t.jobs.begin()
	job := client.Submission{
		UserID: r.anyUser(), IdempotentKey: id, Method: http.MethodPost,
		URL: "http://" + t.service + "/work/" + id, WebhookURL: "http://" + t.service + "/results/" + id,
	}
	err := retry(ctx, t.jobs, id, func() error {
		if _, err := nodes.Submit(ctx, job); err != nil {
			return errors.New("the submission was not confirmed")
		}
		return nil
	})
	if err != nil && ctx.Err() == nil {
		t.jobs.end(id, err)
	}
}

// retry makes up to three attempts, as the providers' SDKs do by default.
func retry(ctx context.Context, l *ledger, id string, attempt func() error) error {
	err := attempt()
	for i, wait := range []time.Duration{time.Second / 2, time.Second} {
		if err == nil || errors.Is(err, errStreamCut) || !ctxtime.Sleep(ctx, wait) {
			break
		}
		if i == 0 {
			l.retried(id, err)
		}
		err = attempt()
	}
	return err
}
