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
	"net/netip"
	"net/url"
	"os"
	"os/signal"
	"runtime/debug"
	"strconv"
	"strings"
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
	cluster := flag.String("cluster", "", "host:port on which this server listens for the others of its cluster")
	routes := flag.String("routes", "", "the --cluster of all servers, separated by commas; each has a replica of the stream")
	flag.Parse()
	debug.SetGCPercent(300)
	options := &server.Options{JetStream: true, StoreDir: *dir, SyncAlways: *syncAlways, DontListen: true, NoSigs: true}
	if *cluster != "" {
		if err := joinCluster(options, *cluster, strings.Split(*routes, ",")); err != nil {
			log.Fatal(err)
		}
	}
	if err := run(*listen, options); err != nil {
		log.Fatal(err)
	}
}

// joinCluster makes the server one of a cluster. Such a server must also listen for clients.
func joinCluster(o *server.Options, self string, all []string) error {
	at, err := netip.ParseAddrPort(self)
	if err != nil {
		return fmt.Errorf("--cluster: %w", err)
	}
	o.ServerName = "server-" + strconv.Itoa(int(at.Port()))
	o.DontListen, o.Host, o.Port = false, at.Addr().String(), server.RANDOM_PORT
	o.Cluster = server.ClusterOpts{Name: "jobs", Host: at.Addr().String(), Port: int(at.Port())}
	for _, address := range all {
		o.Routes = append(o.Routes, &url.URL{Scheme: "nats", Host: address})
	}
	return nil
}

// run serves until SIGTERM or SIGINT.
func run(listen string, options *server.Options) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	broker, err := server.NewServer(options)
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
	messages, err := awaitQueue(ctx, js, max(1, len(options.Routes)))
	if err != nil {
		return err
	}

	var running sync.WaitGroup
	running.Go(func() { work(messages) })
	defer running.Wait()
	defer messages.Drain()
	return serve(ctx, listen, js)
}

// awaitQueue is subscribe, which fails until the other servers of a cluster have started.
func awaitQueue(ctx context.Context, js jetstream.JetStream, replicas int) (jetstream.MessagesContext, error) {
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) {
		try, cancel := context.WithTimeout(ctx, 2*time.Second)
		messages, err := subscribe(try, js, replicas)
		cancel()
		if err == nil || replicas == 1 || ctx.Err() != nil || time.Now().After(deadline) {
			return messages, err
		}
	}
}

// subscribe creates the work queue and its consumer, and starts to pull jobs.
func subscribe(ctx context.Context, js jetstream.JetStream, replicas int) (jetstream.MessagesContext, error) {
	// With the default persist mode, an acknowledged job survives a crash of the process, as it does in a node's flush mode.
	stream, err := js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{
		Name: "JOBS", Subjects: []string{subject}, Replicas: replicas,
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
