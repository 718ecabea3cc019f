package main

import (
	"context"
	"log/slog"
	"os"
	"runtime"
	"runtime/debug"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/activation"
	"github.com/aquifer-fleet/aquifer/node"
)

// minProcs is the minimum GOMAXPROCS, even on one CPU. A thread that writes or syncs the write-ahead log blocks, and the runtime takes
// up to 20 ms to notice. With GOMAXPROCS at 1, nothing else runs during that time. The GOMAXPROCS variable overrides it.
const minProcs = 2

// serveCommand runs a node until a signal ends it.
type serveCommand struct{ settingFlags }

func (c serveCommand) Run(p *process) error {
	cfg, warnings, err := p.settings(c.settingFlags)
	if err != nil {
		return err
	}
	logger := newLogger(p.stderr, cfg.Log, cfg.Level())
	for _, w := range warnings {
		logger.Warn("configuration warning", "name", w.Name, "why", w.Text)
	}
	p.tuneRuntime()
	if cfg.BatchScheduling {
		if err := scheduleAsBatch(); err != nil {
			logger.Info("batch scheduling is not available", "error", err)
		}
	}
	sockets, err := activation.Inherit(p.env)
	if err != nil {
		return err
	}
	n, err := node.New(cfg, node.Deps{
		Logger: logger, Registry: processMetrics(), Descriptors: openFileLimit(), Adapters: p.adapters(cfg.Adapters), Listen: sockets.Listen,
	})
	if err != nil {
		return err
	}
	p.limitHeap(n.MemoryLimit())
	ctx, stop := untilSignal(context.Background(), signalHandlers{
		hangup: func() { reload(n, logger) },
		first: func(sig os.Signal) {
			logger.Info("stopping; another signal ends the process at once", "signal", sig.String())
		},
		exit: func(code int) {
			logger.Warn("ended at once by a second signal")
			p.exit(code)
		},
	})
	defer stop()
	go p.paceCollector(ctx, n.MemoryLimit())
	go warnOfUnusedSockets(ctx, n, sockets, logger)
	return n.Run(ctx)
}

func warnOfUnusedSockets(ctx context.Context, n *node.Node, sockets activation.Sockets, logger *slog.Logger) {
	select {
	case <-n.Ready():
		for _, address := range sockets.Unused() {
			logger.Warn("an inherited socket matches neither AQUIFER_LISTEN nor a route's listen, so its clients get no response", "address", address)
		}
	case <-ctx.Done():
	}
}

// tuneRuntime sets the runtime's defaults for a process that runs a node.
func (p *process) tuneRuntime() {
	if p.env("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
	}
	if p.env("GOMAXPROCS") == "" && runtime.GOMAXPROCS(0) < minProcs {
		runtime.GOMAXPROCS(minProcs)
	}
}

// limitHeap makes the runtime collect garbage before that garbage counts against the node's memory limit. It leaves room for what
// the runtime does not count: the program's code and, with cgo, the store's cache.
func (p *process) limitHeap(limit int64) {
	if limit > 0 && p.env("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(limit - min(limit/3, 160<<20))
	}
}

// reload makes the node read its YAML file, its TLS files and its token files again.
func reload(n *node.Node, logger *slog.Logger) {
	if err := n.Reload(); err != nil {
		logger.Error("reload failed; keeping the previous contents of each invalid file", "error", err)
		return
	}
	logger.Info("reloaded the configuration")
}

// processMetrics returns a registry with the process-wide collectors. A node registers only its own metrics, because one process may
// run several nodes.
func processMetrics() *prometheus.Registry {
	r := prometheus.NewRegistry()
	r.MustRegister(
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		collectors.NewBuildInfoCollector(),
	)
	return r
}

func (*serveCommand) examples() string {
	return `Examples:
  aquifer                                   port 8080, store in ./aquifer.db
  aquifer --port 9000 --db /var/lib/aquifer
  aquifer --config targets.yaml             with routes and limits, such as
      routes:    {openai: {url: "https://api.openai.com"}}
      defaults:  {rps: 2, max_concurrent: 1}
      upstreams: {api.example.com: {rps: 300/min, max_concurrent: 2, timeout: 60s}}
      webhooks:  {rps: 100, max_concurrent: 16}

Without that file every target and every webhook receiver gets 2 requests a second, one at a time.
The node loads a YAML file only if you name one. It chooses GOGC, GOMEMLIMIT and GOMAXPROCS itself,
unless you set them.

Settings come from the environment, and a flag wins over its variable. aquifer config prints all of
them. Often used:
  PORT                             port of the API (8080)
  DB_PATH                          directory of the store (aquifer.db)
  CONFIG_PATH                      YAML file with routes and the limits of each target
  AQUIFER_PEBBLE_FLUSH_INTERVAL_MS acknowledged jobs that a power failure may lose, in ms (0)
  AQUIFER_SHUTDOWN_TIMEOUT_SECONDS time limit of a graceful shutdown (30)
  AQUIFER_LOG, AQUIFER_LOG_LEVEL   log format (auto, json, text) and level

The first SIGINT or SIGTERM starts a graceful shutdown: the node rejects new jobs, finishes running and
due work, and leaves the rest on disk for the next start. A second signal exits immediately. No job is
lost, but requests in flight are sent again. aquifer reload or SIGHUP reloads the YAML file, the TLS
certificate, the certificate authorities and the token files. If a file is invalid, the node keeps its
previous contents.

Try next: aquifer status, or the console at http://localhost:8080
`
}
