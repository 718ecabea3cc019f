// Command jetstream is what a team might build instead of running Aquifer: POST /jobs on an embedded NATS JetStream work queue.
// aquifer-bench measures it as a peer; see cmd/aquifer-bench/README.md.
//
// It stores, deduplicates and retries jobs. It has no rate limits, fairness between tenants, job status, signatures or metrics.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"runtime/debug"
	"sync"
	"syscall"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	subject = "jobs"
	workers = 256
)

func main() {
	listen := flag.String("listen", "127.0.0.1:8080", "host:port to listen on")
	dir := flag.String("dir", ".", "directory of the file store")
	syncAlways := flag.Bool("sync", false, "sync each write to disk, as with sync_interval: always")
	flag.Parse()
	debug.SetGCPercent(300)
	if err := run(*listen, *dir, *syncAlways); err != nil {
		log.Fatal(err)
	}
}

// run serves until SIGTERM or SIGINT.
func run(listen, dir string, syncAlways bool) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	broker, err := server.NewServer(&server.Options{JetStream: true, StoreDir: dir, SyncAlways: syncAlways, DontListen: true, NoSigs: true})
	if err != nil {
		return fmt.Errorf("configure NATS: %w", err)
	}
	broker.Start()
	defer broker.Shutdown()
	if !broker.ReadyForConnections(time.Minute) {
		return errors.New("NATS was not ready within a minute")
	}
	conn, err := nats.Connect("", nats.InProcessServer(broker))
	if err != nil {
		return fmt.Errorf("connect to NATS: %w", err)
	}
	defer conn.Close()
	js, err := jetstream.New(conn)
	if err != nil {
		return fmt.Errorf("open JetStream: %w", err)
	}
	messages, err := subscribe(ctx, js)
	if err != nil {
		return err
	}

	var running sync.WaitGroup
	running.Go(func() { work(messages) })
	defer running.Wait()
	defer messages.Drain()
	return serve(ctx, listen, js)
}

// subscribe creates the work queue and its consumer, and starts to pull jobs.
func subscribe(ctx context.Context, js jetstream.JetStream) (jetstream.MessagesContext, error) {
	// With the default persist mode, an acknowledged job survives a crash of the process, as it does in a node's flush mode.
	stream, err := js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{
		Name: "JOBS", Subjects: []string{subject},
		Retention: jetstream.WorkQueuePolicy, Storage: jetstream.FileStorage, Duplicates: 24 * time.Hour,
	})
	if err != nil {
		return nil, fmt.Errorf("create the stream: %w", err)
	}
	consumer, err := stream.CreateOrUpdateConsumer(ctx, jetstream.ConsumerConfig{
		Durable: "workers", AckPolicy: jetstream.AckExplicitPolicy, AckWait: 4 * jobTimeout, MaxDeliver: 5,
	})
	if err != nil {
		return nil, fmt.Errorf("create the consumer: %w", err)
	}
	return consumer.Messages(jetstream.PullMaxMessages(2 * workers))
}

// serve accepts jobs until ctx ends.
func serve(ctx context.Context, listen string, js jetstream.JetStream) error {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /jobs", func(w http.ResponseWriter, r *http.Request) { accept(w, r, js) })
	mux.HandleFunc("GET /ready", func(http.ResponseWriter, *http.Request) {})
	api := &http.Server{Addr: listen, Handler: mux}
	failed := make(chan error, 1)
	go func() { failed <- api.ListenAndServe() }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
		return api.Shutdown(context.WithoutCancel(ctx))
	}
}
