// Command documented-names uses every Go name that the user docs show. .ci/compat runs it.
//
// A name stays here for as long as it is promised. Change a line only together with an upgrade step in the changelog.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/a2a"
	"github.com/aquifer-fleet/aquifer/node/adapter"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/mcp"
)

func main() {
	dir, err := os.MkdirTemp("", "aquifer")
	if err == nil {
		err = errors.Join(embed(dir), useReceiver(), useSocketClient(), os.RemoveAll(dir))
	}
	if err != nil {
		log.Fatal("compat: ", err)
	}
	fmt.Println("compat: a program with every documented Go name builds and runs")
}

// embed follows docs/guides/go.md and the documentation of package node.
func embed(dir string) error {
	if _, _, err := node.FromEnv(nil, "host"); err != nil {
		return err
	}
	cfg := node.DefaultConfig()
	cfg.DBPath = filepath.Join(dir, "jobs.db")
	cfg.Targets.Default.RPS = 10
	cfg.Targets.Default.Timeout = time.Minute
	cfg.Webhooks.Default.Timeout = time.Minute
	cfg.ShutdownQuiesceMS = 0
	_ = []string{cfg.Listen, cfg.NodeID, cfg.Cluster.SelfID, cfg.Valkey.URL, cfg.Cluster.ValkeyURL}
	var _ int = cfg.Port
	var events atomic.Int64
	_ = mcp.Stdio(os.Stdin, io.Discard)
	n, err := node.New(cfg, node.Deps{
		NoListener: true, OpenStore: openStore, OnJobEvent: func(node.JobEvent) { events.Add(1) },
		Adapters: []adapter.Adapter{ownAdapter{}, mcp.HTTP(), a2a.New(a2a.Config{})}, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		return err
	}
	var _ func() error = n.Reload
	if limit := n.MemoryLimit(); limit != 0 {
		debug.SetMemoryLimit(limit)
	}
	ctx, stop := context.WithTimeout(context.Background(), time.Minute)
	defer stop()
	stopped := make(chan error, 1)
	go func() { stopped <- n.Run(ctx) }()
	select {
	case <-n.Ready():
	case err := <-stopped:
		return cmp.Or(err, ctx.Err())
	}
	api := httptest.NewServer(n.Handler())
	defer api.Close()
	remote, err := client.New(api.URL, nil)
	if err == nil {
		err = errors.Join(runJob(ctx, n.Client(), api.URL, "1"), runJob(ctx, remote, api.URL, "2"))
	}
	if stop(); err == nil && events.Load() == 0 {
		err = errors.New("OnJobEvent was not called")
	}
	return errors.Join(err, <-stopped)
}

// runJob follows docs/guides/go.md.
func runJob(ctx context.Context, c *client.Client, api, key string) error {
	receipt, err := c.Submit(ctx, client.Submission{
		UserID: "ada", IdempotentKey: key, Method: http.MethodGet, URL: api + "/health",
		Headers: map[string]string{"Accept": "*/*"}, Body: []byte(nil), WebhookURL: "",
	})
	if err != nil {
		return err
	}
	for _, err := range c.Watch(ctx, receipt.JobID, "") {
		if err != nil {
			return err
		}
	}
	j, err := c.Wait(ctx, receipt.JobID)
	if err != nil || j.Status != job.Completed || j.Result.ResponseStatus != http.StatusOK || j.Result.Body == "" {
		return fmt.Errorf("the job is %+v, %v", j, err)
	}
	if _, err := c.Cancel(ctx, "unknown"); !fault.Is(err, fault.NotFound) {
		return fmt.Errorf("cancelling an unknown job gives %v", err)
	}
	for _, err := range c.List(ctx, client.Query{UserID: "ada", Status: job.Failed}) {
		return fmt.Errorf("a job has failed, %v", err)
	}
	return nil
}

var (
	_ func(*client.Client, context.Context, []client.Submission) ([]client.BatchResult, error) = (*client.Client).SubmitBatch
	_ func(*client.Client, context.Context, string) (client.Receipt, error)                    = (*client.Client).Redrive
	_ func(*client.Client, context.Context, string, string) (client.GroupCounts, error)        = (*client.Client).Group
	_ func(*client.Client, context.Context, string, string) (client.GroupCancellation, error)  = (*client.Client).CancelGroup
	_                                                                                          = client.Submission{Group: "q2", After: "q1"}
	_ func(*client.Client, context.Context, string) error                                      = (*client.Client).RedriveWebhook

	_ func(*client.Client, context.Context, string) (client.Job, error)                                                  = (*client.Client).Get
	_ func(*client.Client, context.Context, iter.Seq[client.Submission], client.MapOptions) iter.Seq2[client.Job, error] = (*client.Client).Map

	_                   = client.MapOptions{Unordered: true, MaxUnfinished: 1, Progress: func(client.MapProgress) {}}
	_                   = client.MapProgress{Submitted: 1, Finished: 1, Failed: 1, Retrying: &client.MapError{Position: 1}}
	_                   = (*client.Client).Observe
	_ string            = new(client.Client).Token
	_ error             = &client.Error{}
	_ http.RoundTripper = &client.ResumingTransport{}
	_                   = []fault.Kind{
		fault.Invalid, fault.TooLarge, fault.NotFound, fault.Conflict, fault.Mismatch, fault.Overloaded, fault.Draining, fault.Unavailable, fault.Internal,
	}
)

var (
	_ func(*client.Client, context.Context, string) error = (*client.Client).Delete

	_ = []any{(*client.Client).Peek, (*client.Client).RedriveAgain, (*client.Client).Append}
	_ = []any{(*client.Client).AppendBatch, client.SessionMessage{}}
	_ = client.SessionName{ID: "", UserID: "", Route: "", Host: ""}.WebhookURL
	_ = []any{node.Config{}.Auth.TrustedNetworks, node.Config{}.Egress, node.Config{}.EgressAllow, node.StoreOptions{}.History}
	_ = node.Config{
		Targets: node.Targets{Hosts: map[string]node.Target{"api.example.com": {RPS: 5, MaxConcurrent: 2, Metering: node.Metering{}}}},
		Routes: map[string]node.Route{"llm": {
			Backends: []node.Backend{{URL: "http://localhost:8000", APIKey: node.Secret("")}}, Users: map[string]node.UserLimits{},
		}},
	}
)

type ownAdapter struct{}

func (ownAdapter) Name() string { return "own" }

func (ownAdapter) Attach(host adapter.Host) ([]adapter.Route, error) {
	var (
		_ *client.Client    = host.Client
		_ http.RoundTripper = host.Outbound
		_ int64             = host.MaxBodyBytes
	)
	defer host.Memory.Release(1)
	routes := []adapter.Route{{Pattern: "GET /own", Handler: http.NotFoundHandler()}}
	return routes, errors.Join(host.Memory.Reserve(1), host.CheckCallback("https://example.com/"))
}

func (ownAdapter) Run(ctx context.Context) error {
	<-ctx.Done()
	return nil
}
