package nodetest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/aquifer-fleet/aquifer/internal/testkit/logbook"
	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/adapter"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
)

// Node is one node of a fleet. Its machine and disk persist while its process is stopped, killed and restarted. Only the test's
// goroutine may use it, except that Kill may be called from any goroutine.
type Node struct {
	Name    string
	Machine *Machine
	Disk    *Disk
	// KeepsWork allows the node to have unfinished work at the end of the test.
	KeepsWork bool
	// MayFail allows the node to log errors without failing the test.
	MayFail bool
	// Descriptors is node.Deps.Descriptors for a new process.
	Descriptors uint64
	// ClockOffset is how far ahead the clock is by which a new process dates pauses, limits and other replicated records.
	// All other times follow the test's clock.
	ClockOffset time.Duration
	// Adapters returns the adapters of a new process. It may be nil.
	Adapters func() []adapter.Adapter

	fleet  *Fleet
	cfg    node.Config
	client *client.Client

	mu      sync.Mutex // guards the fields below, because Kill runs on any goroutine
	process *process   // the running process, or nil
	last    *process   // the most recently started process
	dead    []*process // the killed processes
}

// process is one run of a node.
type process struct {
	node     *node.Node
	registry *prometheus.Registry
	log      *logbook.Book
	cancel   context.CancelFunc
	done     chan struct{} // closed when Run has returned
	err      error         // the result of Run; set before done is closed
}

// Running reports whether the node has a process.
func (n *Node) Running() bool { return n.current() != nil }

// current returns the running process, or nil.
func (n *Node) current() *process {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.process
}

// swap makes p the running process and returns the previous one.
func (n *Node) swap(p *process) *process {
	n.mu.Lock()
	defer n.mu.Unlock()
	old := n.process
	if n.process = p; p != nil {
		n.last = p
	}
	return old
}

// Start starts a process and waits until it serves.
func (n *Node) Start() {
	n.fleet.t.Helper()
	if err := n.TryStart(); err != nil {
		n.fleet.t.Fatalf("%s failed to start: %v", n.Name, err)
	}
}

// TryStart is like Start but returns an error instead of failing the test.
func (n *Node) TryStart() error {
	n.Machine.boot()
	onNet := n.Machine.Process()
	p := &process{registry: prometheus.NewRegistry(), log: &logbook.Book{}, done: make(chan struct{})}
	var adapters []adapter.Adapter
	if n.Adapters != nil {
		adapters = n.Adapters()
	}
	made, err := node.New(n.cfg, node.Deps{
		Listen: onNet.Listen, Dial: onNet.Dial, LookupIP: n.fleet.Net.LookupIP, Gossip: n.fleet.Gossip.Host(n.Machine.addr), FS: n.fileSystem(),
		Registry: p.registry, Logger: p.log.Logger(), Adapters: adapters, Descriptors: n.Descriptors,
	})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(fleetstate.WithClockOffset(context.Background(), n.ClockOffset))
	p.node, p.cancel = made, cancel
	n.swap(p) // before it is ready, because a target's handler may kill it first
	go func() {
		defer close(p.done)
		p.err = made.Run(ctx)
	}()
	select {
	case <-made.Ready():
		time.Sleep(time.Millisecond) // virtual time advances only once every goroutine of Run is blocked
		return nil
	case <-p.done:
	}
	if n.current() != p {
		return nil // killed meanwhile
	}
	n.swap(nil)
	return errors.Join(errors.New("the node exited during startup"), p.err)
}

// fileSystem returns the simulated disk, or the real one for a SQLite store. Such a node must be stopped, not killed.
func (n *Node) fileSystem() vfs.FS {
	if n.cfg.StoreBackend == "sqlite" {
		return vfs.Default
	}
	return n.Disk.FS()
}

// Stop shuts the node down gracefully and returns how long that took.
func (n *Node) Stop() time.Duration {
	n.fleet.t.Helper()
	start := time.Now()
	n.Leave()
	return n.Left(start)
}

// Leave starts a graceful shutdown without waiting. Call Left to wait for it.
func (n *Node) Leave() { n.current().cancel() }

// Left waits until the node has stopped, checks its gauges and its log, and returns the time elapsed since start.
func (n *Node) Left(start time.Time) time.Duration {
	n.fleet.t.Helper()
	p := n.current()
	<-p.done
	took := time.Since(start)
	n.swap(nil)
	if p.err != nil {
		n.fleet.t.Errorf("%s stopped with an error: %v", n.Name, p.err)
	}
	n.check(p)
	return took
}

// Fallen waits until the node exits on its own and returns its error.
func (n *Node) Fallen() error {
	n.fleet.t.Helper()
	p := n.current()
	select {
	case <-p.done:
	case <-time.After(time.Hour):
		n.fleet.t.Fatalf("%s is still running", n.Name)
	}
	n.swap(nil)
	return p.err
}

// Kill crashes the node immediately. Nothing that the process does afterwards reaches its disk or the network. The next Start finds
// the data that survived the crash. Kill may be called from a Tap hook or a Server's handler. It does nothing if the node is not
// running.
func (n *Node) Kill(by Death) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.process == nil {
		return
	}
	onNet := n.Machine.Process()
	onNet.freeze()
	n.fleet.Gossip.Crash(n.Machine.addr)
	n.Disk.crash(by)
	onNet.end(by)
	n.thaw(onNet)
	n.process.cancel() // the process winds down in isolation
	n.dead = append(n.dead, n.process)
	n.process = nil
}

// Configure changes the configuration for the next Start.
func (n *Node) Configure(edit func(*node.Config)) { edit(&n.cfg) }

// ReloadFile does what SIGHUP does: the running node reads its YAML file again.
func (n *Node) ReloadFile() error { return n.current().node.Reload() }

// URL returns the node's base URL.
func (n *Node) URL() string { return "http://" + n.Machine.name }

// Client returns a client of the node that runs on a separate machine.
func (n *Node) Client() *client.Client { return n.client }

// Log returns the lines, with attributes, that the most recent process has logged, even if it has stopped.
func (n *Node) Log() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.last.log.Lines()
}

// Gauge returns a metric of the running process, summed over all its series. For a histogram it returns the sample count.
func (n *Node) Gauge(name string) float64 {
	families, err := n.current().registry.Gather()
	if err != nil {
		n.fleet.t.Errorf("metrics of %s: %v", n.Name, err)
	}
	for _, f := range families {
		if f.GetName() == name {
			return sum(f)
		}
	}
	return 0
}

func sum(f *dto.MetricFamily) (total float64) {
	for _, m := range f.GetMetric() {
		total += m.GetGauge().GetValue() + m.GetCounter().GetValue() + float64(m.GetHistogram().GetSampleCount())
	}
	return total
}

// WaitIdle waits until the node has no unfinished job and no pending delivery.
func (n *Node) WaitIdle() {
	n.fleet.t.Helper()
	n.fleet.Until(48*time.Hour, n.Name+" idle", func() bool { return n.Gauge("aquifer_queue_backlog") == 0 })
}

// persistentGauges returns the gauges that need not be zero after a shutdown.
func persistentGauges() map[string]bool {
	return map[string]bool{
		"aquifer_fleet_problems":              true,
		"aquifer_websocket_transcript_copies": true, "aquifer_websocket_transcripts_without_copy": true,
		"aquifer_replication_held_copies": true, "aquifer_replication_held_bytes": true, "aquifer_replication_fenced": true,
		"aquifer_history_jobs": true, "aquifer_history_bytes": true,
		"aquifer_store_bytes": true, "aquifer_wal_sync_lag_seconds": true, "aquifer_store_disk_full": true, "aquifer_admission_disk_full": true,
		"aquifer_target_rps": true, "aquifer_target_rps_configured": true,
		"aquifer_target_max_concurrent": true, "aquifer_target_max_concurrent_configured": true,
		"aquifer_inbound_rps": true, "aquifer_inbound_callers": true, "aquifer_cluster_pruned_members": true,
		"aquifer_cluster_sharers":                       true,
		"aquifer_cluster_stale_since_timestamp_seconds": true, "aquifer_gossip_strain": true, "aquifer_gossip_unreadable_members": true,
		"aquifer_node_info": true, "aquifer_wal_last_sync_seconds": true, "aquifer_flow_rate_rps": true, "aquifer_fairness_jain": true,
		"aquifer_registry_last_ok_timestamp_seconds": true, "aquifer_backends_needed": true, "aquifer_backend_up": true,
		"aquifer_region_keys": true, "aquifer_region_keys_unsent": true,
	}
}

// backlogGauges returns the gauges that may be non-zero if the node leaves work for its next process.
func backlogGauges() map[string]bool {
	return map[string]bool{
		"aquifer_queue_backlog": true, "aquifer_queue_waiting": true, "aquifer_queue_targets": true,
		"aquifer_queue_lanes": true, "aquifer_queue_held_bytes": true, "aquifer_delayed_jobs": true,
		"aquifer_target_backlog": true, "aquifer_tenant_backlog": true, "aquifer_handoff_jobs_in_doubt": true,
		"aquifer_backlog_jobs": true, "aquifer_replication_jobs_without_copy": true, "aquifer_active_queues": true,
		"aquifer_target_down_since_timestamp_seconds": true, "aquifer_target_held_until_timestamp_seconds": true,
	}
}

// check fails the test if a stopped process has left a gauge non-zero or has logged errors.
func (n *Node) check(p *process) {
	n.fleet.t.Helper()
	if n.fleet.t.Failed() {
		return // the test ended early
	}
	families, err := p.registry.Gather()
	if err != nil {
		n.fleet.t.Errorf("metrics of %s: %v", n.Name, err)
	}
	for _, f := range families {
		name := f.GetName()
		if f.GetType() != dto.MetricType_GAUGE || persistentGauges()[name] || (n.KeepsWork && backlogGauges()[name]) {
			continue
		}
		if v := sum(f); v != 0 {
			n.fleet.t.Errorf("%s has stopped with %s at %v", n.Name, name, v)
		}
	}
	if failed := p.log.Failures(); len(failed) > 0 && !n.MayFail {
		n.fleet.t.Errorf("%s logged errors:\n%v", n.Name, failed)
	}
}

// close stops the node at the end of the test.
func (n *Node) close() {
	if p := n.current(); p != nil {
		n.dump(p)
		n.Stop()
	}
	for _, p := range n.dead {
		n.dump(p)
		<-p.done
	}
}

// dump shows the log of a process if the test has failed.
func (n *Node) dump(p *process) {
	if n.fleet.t.Failed() {
		n.fleet.t.Logf("log of %s:\n%s", n.Name, fmt.Sprint(p.log))
	}
}
