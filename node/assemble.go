package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/aquifer-fleet/aquifer/node/admit"
	"github.com/aquifer-fleet/aquifer/node/agenda"
	"github.com/aquifer-fleet/aquifer/node/dispatch"
	"github.com/aquifer-fleet/aquifer/node/egress"
	"github.com/aquifer-fleet/aquifer/node/events"
	"github.com/aquifer-fleet/aquifer/node/handoff"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/admission"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/cancellation"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/payload"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/runner"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/targets"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/reach"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/jobmetrics"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/load"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/outbound"
	"github.com/aquifer-fleet/aquifer/node/internal/web/webrecords"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/queue"
	"github.com/aquifer-fleet/aquifer/node/webhook"
	"github.com/aquifer-fleet/aquifer/node/worker"
)

// assemble opens the store and builds all parts. It starts nothing. port is the API port to advertise to a registry.
func (n *Node) assemble(ctx context.Context, port string) (_ *parts, err error) {
	n.warnIfFewDescriptors()
	n.warnIfLowMemory()
	p := &parts{superseded: context.Background()}
	if p.store, err = n.openStore(ctx); err != nil {
		return nil, err
	}
	p.local = p.store
	n.addBackup(p)
	n.addReload(p)
	p.attempts, p.abortAttempts = context.WithCancel(context.Background())
	p.deliveries, p.abortDeliveries = context.WithCancel(p.attempts)
	p.gate = n.newGate(p)
	for _, build := range n.buildSteps(ctx, port) {
		if err := build(p); err != nil {
			return nil, errors.Join(err, n.close(p))
		}
	}
	return p, nil
}

// buildSteps returns the steps of assemble. Each may use the parts before it. Features also start in this order and stop in reverse, so
// drain mode stops before the shared idempotency store does.
func (n *Node) buildSteps(ctx context.Context, port string) []func(*parts) error {
	return []func(*parts) error{
		n.addReplication,
		func(p *parts) error { return n.addPolicy(ctx, p) },
		n.addTracing,
		n.addEgress,
		n.addSigning,
		n.addPools,
		func(p *parts) error { return n.addSharedIdempotency(ctx, p) },
		n.addDelays,
		func(p *parts) error { return n.addLedger(ctx, p) },
		n.addIsolation,
		n.addFence,
		n.addPipeline,
		n.addOrderKeys,
		n.addGauges,
		n.addDiskWatch,
		n.addRetention,
		n.addBackendsNeeded,
		func(p *parts) error { return n.addRegions(ctx, p) },
		func(p *parts) error { return n.addCluster(ctx, p) },
		(*parts).traceForwards,
		n.addHandoff,
		n.addTaker,
		n.addDuplicateCheck,
		func(p *parts) error { return n.loadCensus(ctx, p) },
		func(p *parts) error { return n.addInheritance(ctx, p) },
		(*parts).addOrderPeers,
		n.addFailover,
		func(p *parts) error { return n.addBackendPauses(ctx, p) },
		func(p *parts) error { return p.addKnownHosts(ctx) },
		n.addUsageReport,
		n.addOwnerSharing,
		n.addUserReport,
		n.addTrafficReport,
		func(p *parts) error { return n.addRevocations(ctx, p) },
		func(p *parts) error { return n.addRegistry(p, port) },
		n.addWebSockets,
		n.addDrainMode,
		n.addAdapters,
		n.addServer,
		func(p *parts) error { return n.startReplication(ctx, p) },
	}
}

// close releases everything that assemble has opened so far.
func (n *Node) close(p *parts) error {
	p.abortAttempts()
	if p.egress != nil {
		p.egress.Close()
	}
	for _, f := range p.features {
		if f.close != nil {
			f.close()
		}
	}
	return n.closeStore(p.store)
}

func (n *Node) addPolicy(ctx context.Context, p *parts) (err error) {
	p.policy, err = targets.LoadPolicy(ctx, targets.Config{
		Targets: n.cfg.Targets.forPolicy(), Webhooks: n.cfg.Webhooks.forPolicy(), HintTTL: n.cfg.Pacing.HintTTL(), Idle: n.cfg.Pacing.Idle(),
		Cooldown: n.cfg.cooldown(), Store: p.store, Logger: n.deps.Logger,
	})
	return err
}

// addEgress builds the guarded client for targets, webhook receivers and the control plane.
func (n *Node) addEgress(p *parts) (err error) {
	cfg := egress.Config{
		Public: n.cfg.Egress == "public", Allow: n.cfg.EgressAllow, Dial: n.deps.Dial, LookupIP: n.followIP, Proxy: n.cfg.OutboundProxy.selector(),
		FollowRedirects: n.cfg.FollowRedirects, Secret: job.Secret, HopAllowed: n.cfg.jobRules().AllowsHost,
		Context: p.deliveries, MaxIdleConns: n.idleConns(), Registerer: n.deps.Registry,
	}
	if n.cfg.handsOff() {
		p.reach = reach.NewMonitor()
		p.mover, cfg.WatchDial = &reach.Mover{Monitor: p.reach}, p.reach.WatchDial
	}
	if n.cfg.movesBetweenRegions() {
		if p.regionReach = reach.NewMonitor(); n.cfg.Regions.failsOver() {
			cfg.WatchDial = p.watchDialForRegions
		}
	}
	if p.egress, err = egress.New(cfg); err != nil {
		return fmt.Errorf("egress: %w", err)
	}
	p.sendLimit = n.newSendLimiter(p)
	return nil
}

// sweepInterval is how often expired jobs are deleted. Reads hide an expired job until then.
const sweepInterval = 10 * time.Second

// addPipeline builds the path of a job from its end to its start, so that each part gets the parts that it calls.
func (n *Node) addPipeline(p *parts) error {
	p.hub = events.New(events.Config{Wait: n.cfg.StreamDeliveryWait(), Registerer: n.deps.Registry})
	p.metrics = jobmetrics.New(n.deps.Registry, n.cfg.Pacing.TenantLabels)
	if n.cfg.handsOff() || n.cfg.movesBetweenRegions() {
		p.holds = handoff.NewHolds()
	}
	importer, _ := p.local.(webrecords.Importer)
	p.records = webrecords.New(p.isolation.Owners.Wrap(p.store), importer)
	p.hookRunner = n.newWebhookRunner(p)
	p.webhooks = n.newQueue(p, queue.Config{
		Line: job.Deliveries, Runner: p.hookRunner, Settings: p.policy.ReceiverSettings, DefaultHold: p.policy.ReceiverHold,
		Draining: n.draining.Load, KeepsBacklog: n.cfg.ShutdownKeepBacklog,
	})
	p.payloads = payload.New(p.records, n.MemoryLimit()/requestMemoryDivisor, n.tempDir(), func() bool { return p.gate.CheckDisk() != nil })
	p.completion = n.newCompletion(p)
	p.jobRunner = n.newJobRunner(p)
	p.users = n.newUserPolicy(p)
	p.jobs = n.newQueue(p, queue.Config{
		Line: job.Calls, Runner: p.jobRunner, Settings: p.policy.TargetSettings, Paused: p.holdsJobs, Pools: p.pools,
		PauseReason: p.policy.HoldReason, Prompts: &p.prompts, Users: p.users, Draining: n.draining.Load, DefaultHold: p.policy.TargetHold,
		KeepsBacklog: n.cfg.ShutdownKeepBacklog,
	})
	p.scheduler = agenda.New(agenda.Config{
		Store: p.store, Calls: p.jobs, Deliveries: p.webhooks, Delayed: p.delayed, Reserve: p.jobs.Reserve, Sweep: sweepInterval, Logger: n.deps.Logger,
		Fail: func(ctx context.Context, s job.Snapshot) error { return p.completion.Expire(ctx, s, n.cfg.FailedTTL()) },
	})
	p.canceller = &cancellation.Canceller{
		Store: p.store, Worker: p.jobRunner.Worker, Scheduler: p.scheduler, Holds: p.holds, Attempts: p.attempts, CancelWeb: p.records.Cancel,
	}
	p.targets = targets.NewService(p.policy, p.jobs, p.webhooks)
	p.targets.Resumed = func(ctx context.Context, host string) error {
		p.pools.EndWaits(host)
		return p.scheduler.RetryNow(ctx, p.store, host)
	}
	p.admission = &admission.Controller{
		Gate: p.gate, Jobs: p.jobs, Webhooks: p.webhooks,
		MaxPending: n.cfg.Pacing.MaxPendingPerUpstream, MaxPendingWebhooks: n.cfg.Pacing.MaxPendingWebhooks,
	}
	p.load = load.NewReporter(p.measure)
	n.targets.Store(p.targets) // Reload works from here on
	return nil
}

// addGauges registers the gauges that belong to no single part.
func (n *Node) addGauges(p *parts) error {
	promauto.With(n.deps.Registry).NewGaugeVec(prometheus.GaugeOpts{
		Name: "aquifer_node_info", Help: "Always 1. The label holds the node's ID.",
	}, []string{"node_id"}).WithLabelValues(strings.ToValidUTF8(n.cfg.NodeID, "\uFFFD")).Set(1)
	return n.deps.Registry.Register(p.metrics.Gauges(p.jobs.Views))
}

func (n *Node) newGate(p *parts) *admit.Gate {
	return admit.New(admit.Config{
		Limits:     admit.Limits{Memory: n.MemoryLimit(), DB: n.dbLimit(), SyncLag: n.cfg.MaxSyncLag()},
		RetryAfter: n.cfg.RetryAfter(), MaxBodyBytes: n.cfg.MaxBodyBytes, Registerer: n.deps.Registry,
		Sampler: admit.NewSampler(admit.Sources{
			Memory: func() int64 { return admit.NeededMemory() + p.usage().Memory },
			Usage:  func() (int64, time.Duration) { u := p.usage(); return u.Bytes, u.DiskLag },
			Space:  n.diskSpace,
		}),
	})
}

// newQueue completes c with the settings that both queues have in common.
func (n *Node) newQueue(p *parts, c queue.Config) *queue.Queue {
	c.Backlog, c.Read, c.Logger, c.Registerer = p.store, p.records.Get, n.deps.Logger, n.deps.Registry
	c.CountTenants = true // the load report counts users
	c.KnownHosts = &p.knownHosts
	c.TenantMetrics = n.cfg.Pacing.TenantLabels
	if c.Line == job.Calls && n.cfg.hasUserTokens() {
		c.HasOneShare = func(user string) bool { return n.tokens.Load().HasUser(user) }
	}
	return queue.New(c)
}

func (n *Node) newWebhookRunner(p *parts) *runner.Webhooks {
	payloads := runner.Payloads{
		Store: p.store, Memory: n.newMemoryBudget(job.Deliveries, payloadMemoryDivisor), MaxBytes: n.cfg.MaxResponseBytes,
	}
	dispatcher := dispatch.New(dispatch.Config{Client: p.egress.WithoutRedirects(), MaxResponseBytes: outbound.MaxReceiverBytes})
	deliverer := webhook.New(webhook.Config{
		Store: payloads, Sender: &runner.WebhookSender{Dispatcher: dispatcher, Signer: p.signer, Timeout: p.policy.ReceiverTimeout, Confine: p.confine},
		Logger: n.deps.Logger, Registerer: n.deps.Registry,
		Policy: webhook.Policy{
			MaxAttempts: 1 + job.DefaultWebhookMaxRetries, BackoffMax: n.cfg.RetryMaxBackoff(), RetryAfterMax: n.cfg.RetryAfterMax(),
		},
	})
	if p.tracer != nil {
		deliverer.Tracer = p.tracer
	}
	if o := n.observer(); o != nil {
		deliverer.Observer = o
	}
	deliverer.Mover = p
	return &runner.Webhooks{
		Attempts: p.deliveries, NodeID: n.cfg.NodeID, Payloads: payloads, Holds: p.holds, Deliverer: deliverer, Wake: p.wakeScheduler,
		Suspends:  func(e job.Entry) bool { return p.mayBeInOtherRegion(p.deliveries, p.webhooks, e.Lane, e.ID) },
		SendLimit: p.sendLimit,
	}
}

func (n *Node) newCompletion(p *parts) *worker.Ending {
	c := worker.EndingConfig{Ledger: p.payloads, Listeners: p.hub, Deliveries: p.webhooks, Holds: p.holds, Metrics: p.metrics, Logger: n.deps.Logger}
	if p.shared != nil {
		c.Ended, c.Void = p.shared.Ended, p.shared.Void
	}
	if p.tracer != nil {
		c.Tracer = p.tracer
	}
	c.Calls, c.Finished = n.newCallRecorder(p), p.jobFinished
	c.WaitReason = p.longestWaitReason
	if o := n.observer(); o != nil {
		c.Dispatched, c.Finished = o.dispatched, func(s job.Snapshot) { p.jobFinished(s); o.ended(s) }
	}
	return worker.NewEnding(c)
}

func (n *Node) newJobRunner(p *parts) *runner.Jobs {
	p.clients = n.newRelay()
	w := worker.New(worker.Config{
		Store: p.records, Record: p.store.Record, Pools: p.pools, Payloads: p.payloads, Clients: p.clients, Isolation: p.isolation,
		Ending: p.completion, Wake: p.wakeScheduler, StoreRest: p.storeRest, ReserveResult: p.reserveResult, NodeID: n.cfg.NodeID,
		Sender:  p.watchSchemas(dispatch.New(dispatch.Config{Client: p.egress, MaxResponseBytes: n.cfg.MaxResponseBytes})),
		Timeout: p.policy.TargetTimeout, DirectTimeout: n.cfg.Proxy.DirectTimeout(), Logger: n.deps.Logger, Registerer: n.deps.Registry,
		Confine: p.confine, Revoked: p.isRevoked, SendLimit: p.sendLimit,
		Policy: worker.Policy{
			BackoffMax: n.cfg.RetryMaxBackoff(), RetryAfterMax: n.cfg.RetryAfterMax(),
			CompletedTTL: n.cfg.CompletedTTL(), FailedTTL: n.cfg.FailedTTL(), ResultMaxBytes: int(n.cfg.ResultMaxBytes),
		},
	})
	w.Mover = p
	return &runner.Jobs{Attempts: p.attempts, Memory: n.newMemoryBudget(job.Calls, responseMemoryDivisor), Worker: w}
}
