package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
)

// relayDrain limits how long the relay waits for open requests at shutdown.
const relayDrain = 5 * time.Second

// relayCmd is the baseline: a process that makes the same three HTTP hops as a node, using only net/http and encoding/json with their
// defaults. It does not store, pace, retry or time out. Its cost per job is close to the minimum for any dispatcher
// built on net/http.
type relayCmd struct {
	Listen string `required:"" help:"host:port to listen on."`
}

// Run serves until ctx ends, and then waits for the accepted jobs to finish.
func (c *relayCmd) Run(ctx context.Context, log *slog.Logger) error {
	ln, err := new(net.ListenConfig).Listen(ctx, "tcp", c.Listen)
	if err != nil {
		return fmt.Errorf("listen: %w", err)
	}
	r := newRelay(log)
	server := &http.Server{Handler: r.routes()}
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error {
		<-ctx.Done()
		// Handlers must have ended before their jobs can be waited for.
		bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), relayDrain)
		defer cancel()
		return server.Shutdown(bounded)
	})
	group.Go(func() error {
		if err := server.Serve(ln); !errors.Is(err, http.ErrServerClosed) {
			return fmt.Errorf("serve: %w", err)
		}
		return nil
	})
	err = group.Wait()
	r.jobs.Wait()
	return err
}

type relay struct {
	out  *http.Client
	jobs sync.WaitGroup
	log  *slog.Logger
}

func newRelay(log *slog.Logger) *relay {
	// net/http keeps only two idle connections per host by default. A fair baseline needs one for each concurrent job.
	// The transport uses HTTP/2 if a server offers it.
	pool := &http.Transport{MaxIdleConns: 4096, MaxIdleConnsPerHost: 4096}
	return &relay{log: log, out: &http.Client{Transport: pool, CheckRedirect: noRedirect}}
}

// noRedirect stops the client from following redirects, like a node.
func noRedirect(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }

func (r *relay) routes() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /jobs", r.accept)
	mux.HandleFunc("GET /ready", func(w http.ResponseWriter, _ *http.Request) {
		httpjson.Write(w, http.StatusOK, map[string]string{"status": "ready"})
	})
	return mux
}

type relayJob struct {
	UserID        string            `json:"user_id"`
	IdempotentKey string            `json:"idempotent_key"`
	URL           string            `json:"url"`
	Method        string            `json:"method"`
	Headers       map[string]string `json:"headers"`
	Body          string            `json:"body"`
	WebhookURL    string            `json:"webhook_url"`

	id string
}

func (r *relay) accept(w http.ResponseWriter, req *http.Request) {
	var j relayJob
	body, err := io.ReadAll(req.Body)
	if err == nil {
		err = json.Unmarshal(body, &j)
	}
	if err != nil {
		httpjson.Write(w, http.StatusBadRequest, map[string]string{"error": err.Error()})
		return
	}
	var id [16]byte
	rand.Read(id[:]) // never fails
	j.id = hex.EncodeToString(id[:])
	r.jobs.Go(func() {
		if err := r.run(&j); err != nil {
			r.log.Error("job was not relayed", "job", j.id, "err", err)
		}
	})
	httpjson.Write(w, http.StatusCreated, map[string]string{"job_id": j.id, "status": "queued"})
}

func (r *relay) run(j *relayJob) error {
	call, err := http.NewRequest(j.Method, j.URL, bytes.NewReader([]byte(j.Body)))
	if err != nil {
		return fmt.Errorf("call: %w", err)
	}
	for name, value := range j.Headers {
		call.Header.Set(name, value)
	}
	call.Header.Set("X-Aqueduct-Job-Id", j.id)
	status, body, err := r.exchange(call)
	if err != nil {
		return fmt.Errorf("call: %w", err)
	}
	result, err := json.Marshal(map[string]any{
		"body": string(body), "job_id": j.id, "response_status": status, "status": "completed",
	})
	if err != nil {
		return fmt.Errorf("webhook: %w", err)
	}
	hook, err := http.NewRequest(http.MethodPost, j.WebhookURL, bytes.NewReader(result))
	if err != nil {
		return fmt.Errorf("webhook: %w", err)
	}
	hook.Header.Set("Content-Type", "application/json")
	if _, _, err := r.exchange(hook); err != nil {
		return fmt.Errorf("webhook: %w", err)
	}
	return nil
}

func (r *relay) exchange(req *http.Request) (int, []byte, error) {
	resp, err := r.out.Do(req)
	if err != nil {
		return 0, nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return resp.StatusCode, body, err
}
