package node

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/events"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/admission"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/cancellation"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/groups"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/handoff"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/ordering"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/recovery"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/runner"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/undelivered"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/resultroom"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/fleetjobs"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/livejobs"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/regionkeys"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/agenda"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/targets"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/outbound"
	"github.com/aquifer-fleet/aquifer/node/internal/web/webrecords"
	"github.com/aquifer-fleet/aquifer/node/internal/worker"
	"github.com/aquifer-fleet/aquifer/node/internal/worker/payload"
	"github.com/aquifer-fleet/aquifer/node/internal/worker/progress"
	"github.com/aquifer-fleet/aquifer/node/internal/worker/webhook"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// How the parts call each other. See also docs/reference/architecture.md.
//
//	client -> api -> proxy -> intake                    the client waits for the target's response
//	           |       '----> worker                    a direct attempt, with a permit from the job queue
//	           '---> intake -> admission
//	                   |-----> shared idempotency store Claim, Stored
//	                   |-----> store                    Insert
//	                   '-----> job queue                Reserve, Push
//
//	job queue -> runner -> worker -> store              Begin, Retry
//	                         |-----> dispatch -> egress -> target
//	                         '-----> completion -> store                     Finish: the result and the pending webhook
//	                                     |-------> shared idempotency store  Ended
//	                                     |-------> hub                       wakes streams, which may confirm the result
//	                                     '-------> webhook queue             Reserve, Push
//
//	webhook queue -> runner -> webhook -> store         Settle, Postpone
//	                              '-----> dispatch -> egress -> receiver
//
//	scheduler -> store                                  Due, Requeue, Expire
//	    |------> job queue, webhook queue               Resume, Push, Withdraw
//	    '------> completion                             fails jobs at their deadlines

// jobParts holds the path of a job, from its queue to its webhook.
type jobParts struct {
	shares   *resultroom.Shares // may be nil
	records  *webrecords.Store  // the store, with the web requests
	payloads *payload.Holder
	// delayer is the store, and delayed counts its delayed jobs. Both are nil if the store does not support delays.
	delayer store.Delayer
	delayed *atomic.Int64

	admission       *admission.Controller
	queue, webhooks *queue.Queue
	targets         *targets.Service
	scheduler       *agenda.Agenda
	order           *ordering.Sequencer // nil if the store does not support order keys
	groups          *groups.Service     // nil if the store does not support groups
	holds           *handoff.Holds      // nil unless jobs move to other nodes

	runner     *runner.Jobs
	hookRunner *runner.Webhooks
	canceller  *cancellation.Canceller
	completion *worker.Ending
	watch      fleetjobs.JobWatch
	clients    *relay.Clients
	hub        *events.Hub
	live       *livejobs.Registry // nil without WebSockets

	regionKeys *regionkeys.Service // nil unless jobs move between regions

	undelivered undelivered.Log
	absences    progress.Absences
}

// backlog returns the number of unfinished jobs, delayed or not, and of pending webhooks.
func (p *jobParts) backlog() int {
	return p.queue.Stats().Backlog + p.delayedJobs() + p.webhooks.Stats().Backlog
}

func (p *jobParts) delayedJobs() int {
	if p.delayed == nil {
		return 0
	}
	return int(p.delayed.Load())
}

func (p *jobParts) queueViews() []queue.View { return append(p.queue.Views(), p.webhooks.Views()...) }

// demandOf counts the unfinished jobs of a target, without those that wait for limits of their users.
func (p *jobParts) demandOf(target string) int {
	calls, batchLines := p.queue.BlockedByUsers(target)
	return max(p.queue.Load(job.Lane{Target: target}).TargetBacklog-calls-batchLines, 0)
}

// liveProgress returns what the queue and the worker have in memory about an unfinished job.
func (p *jobParts) liveProgress(j *job.Job) progress.Live {
	queued, _ := p.queue.WaitReason(j.Lane(), j.ID, time.Now())
	if wait, found := p.shares.LatestWait(j); found && wait.Until.IsZero() {
		queued = waitreason.DiskSpace
	}
	return progress.Live{Attempt: p.runner.Worker.OpenAttempt(j.ID), Queued: queued, WaitsFor: p.order.StatusOf(j).Current}
}

// longestWaitReason returns what has delayed a queued job the longest since the given time.
func (p *jobParts) longestWaitReason(j *job.Job, since time.Time) waitreason.Reason {
	if p.order.MostlyParked(j, since) {
		return waitreason.Order
	}
	if p.groups.MostlyParked(j, since) {
		return waitreason.Group
	}
	if wait, found := p.shares.LatestWait(j); found {
		now := time.Now()
		wait.Until = cmp.Or(wait.Until, now)
		if wait.Overlap(since, now) > now.Sub(since)/2 {
			return waitreason.DiskSpace
		}
	}
	_, longest := p.queue.WaitReason(j.Lane(), j.ID, since)
	return p.absences.Explain(j, since, time.Now(), longest)
}

// wakeScheduler notifies the scheduler of a retry. Retries form a cycle (scheduler, queue, runner, scheduler), so the runners
// are built with this method before the scheduler exists.
func (p *jobParts) wakeScheduler(at time.Time) { p.scheduler.Wake(at) }

type jobWiring struct {
	*env
	*jobParts
	storage   *storageParts
	transport *transportParts
	telemetry *telemetryParts
	limits    *limitParts
	pool      *poolParts
	models    *modelParts
	// Built later.
	batches *batchParts
}

// sweepInterval is how often expired jobs are deleted. Reads hide an expired job until then.
const sweepInterval = 10 * time.Second

// The limits of the deliveries to all sessions together.
const (
	sessionRPS        = 1e6
	sessionDeliveries = 256
)

// build creates the path of a job from its end to its start, so that each part gets the parts that it calls.
func (w *jobWiring) build(context.Context) error {
	w.hub = events.New(events.Config{Wait: w.cfg.StreamDeliveryWait(), Registerer: w.deps.Registry})
	if delayer, ok := w.storage.store.(store.Delayer); ok {
		w.delayer, w.delayed = delayer, new(atomic.Int64)
	}
	if w.cfg.handsOff() || w.cfg.movesBetweenRegions() {
		w.holds = handoff.NewHolds()
	}
	importer, _ := w.storage.local.(webrecords.Importer)
	w.records = webrecords.New(w.models.isolation.Owners.Wrap(w.storage.store), importer)
	w.hookRunner = w.newWebhookRunner()
	w.webhooks = w.newQueue(queue.Config{
		Line: job.Deliveries, Runner: w.hookRunner, Settings: w.receiverSettings, DefaultHold: w.limits.policy.ReceiverHold,
		Delivery: w.limits.policy.ReceiverDelivery, Draining: w.draining.Load, KeepsBacklog: w.cfg.ShutdownKeepBacklog,
	})
	w.payloads = payload.New(w.records, w.memoryLimit()/requestMemoryDivisor, w.tempDir(), func() bool { return w.storage.gate.CheckDisk() != nil })
	w.completion = w.newCompletion()
	w.runner = w.newJobRunner()
	w.queue = w.newQueue(queue.Config{
		Line: job.Calls, Runner: w.runner, Settings: w.limits.policy.TargetSettings, Paused: w.limits.holdsJobs, Pools: w.pool.registry,
		PauseReason: w.limits.policy.HoldReason, Prompts: &w.models.prompts, Users: w.limits.users, Draining: w.draining.Load,
		DefaultHold: w.limits.policy.TargetHold, Delivery: w.limits.policy.TargetDelivery, KeepsBacklog: w.cfg.ShutdownKeepBacklog,
		DiskWait: w.storage.resultRoom.LatestStop, HostLimits: w.limits.hosts,
	})
	if w.storage.shares != nil {
		w.shares = w.storage.shares
		w.shares.Suspend = w.queue.SetSuspended
	}
	w.scheduler = agenda.New(agenda.Config{
		Store: w.storage.store, Calls: w.queue, Deliveries: w.webhooks, Delayed: w.delayed, Reserve: w.queue.Reserve, Sweep: sweepInterval,
		Logger: w.deps.Logger, Overdue: w.storage.overdue(),
		Fail: func(ctx context.Context, s job.Snapshot) error { return w.completion.Expire(ctx, s, w.cfg.FailedTTL()) },
	})
	w.canceller = &cancellation.Canceller{
		Store: w.storage.store, Worker: w.runner.Worker, Scheduler: w.scheduler, Holds: w.holds, Attempts: w.transport.attempts,
		CancelWeb: w.records.Cancel,
	}
	w.targets = targets.NewService(w.limits.policy, w.queue, w.webhooks)
	w.targets.Resumed = func(ctx context.Context, host string) error {
		w.pool.registry.EndWaits(host)
		return w.scheduler.RetryNow(ctx, w.storage.store, host)
	}
	w.admission = &admission.Controller{
		Gate: w.storage.gate, Jobs: w.queue, Webhooks: w.webhooks,
		MaxPending: w.cfg.Pacing.MaxPendingPerUpstream, MaxPendingWebhooks: w.cfg.Pacing.MaxPendingWebhooks,
	}
	w.addOrderKeys()
	w.register(feature{Name: "scheduler", Run: w.scheduler.Run})
	w.register(feature{Name: "targets", Run: w.targets.Run})
	return w.deps.Registry.Register(w.telemetry.metrics.Gauges(w.queue.Views))
}

// receiverSettings gives the deliveries to sessions no rate, because they do not leave the fleet.
func (w *jobWiring) receiverSettings(host string) pace.Settings {
	if host == job.SessionReceiver {
		return pace.Settings{RPS: sessionRPS, MaxConcurrent: sessionDeliveries, Parts: pace.Parts{RPS: 1, MaxConcurrent: 1}}
	}
	return w.limits.policy.ReceiverSettings(host)
}

// newQueue completes c with the settings that both queues have in common.
func (w *jobWiring) newQueue(c queue.Config) *queue.Queue {
	c.Backlog, c.Read, c.Logger, c.Registerer = w.storage.store, w.records.Get, w.deps.Logger, w.deps.Registry
	c.CountTenants = true // the load report counts users
	c.KnownHosts = &w.limits.knownHosts
	c.TenantMetrics = w.cfg.Pacing.TenantLabels
	if c.Line == job.Calls && w.cfg.hasUserTokens() {
		c.HasOneShare = func(user string) bool { return w.tokens.Load().HasUser(user) }
	}
	return queue.New(c)
}

func (w *jobWiring) newWebhookRunner() *runner.Webhooks {
	payloads := runner.Payloads{
		Store: w.storage.store, Memory: w.newMemoryBudget(job.Deliveries, payloadMemoryDivisor), MaxBytes: w.cfg.MaxResponseBytes,
	}
	dispatcher := dispatch.New(dispatch.Config{Client: w.transport.egress.WithoutRedirects(), MaxResponseBytes: outbound.MaxReceiverBytes})
	deliverer := webhook.New(webhook.Config{
		Store: payloads,
		Sender: &runner.WebhookSender{
			Dispatcher: dispatcher, Signer: w.transport.signer, Files: w.storage.bodies,
			Timeout: w.limits.policy.ReceiverTimeout, Confine: w.models.confine,
		},
		Logger: w.deps.Logger, Registerer: w.deps.Registry,
		Policy: webhook.Policy{
			MaxAttempts: 1 + job.DefaultWebhookMaxRetries, BackoffMax: w.cfg.RetryMaxBackoff(), RetryAfterMax: w.cfg.RetryAfterMax(),
		},
	})
	if w.telemetry.tracer != nil {
		deliverer.Tracer = w.telemetry.tracer
	}
	deliverer.Observer = &w.undelivered
	if o := w.observer(); o != nil {
		deliverer.Observer = webhookObservers{&w.undelivered, o}
	}
	return &runner.Webhooks{
		Attempts: w.transport.deliveries, NodeID: w.cfg.NodeID, Payloads: payloads, Holds: w.holds, Deliverer: deliverer, Wake: w.wakeScheduler,
		SendLimit: w.transport.sendLimit,
	}
}

type webhookObservers []webhook.Observer

func (all webhookObservers) Settled(j *job.Job, outcome job.Webhook) {
	for _, o := range all {
		o.Settled(j, outcome)
	}
}

func (w *jobWiring) newCompletion() *worker.Ending {
	c := worker.EndingConfig{Ledger: w.payloads, Listeners: w.hub, Deliveries: w.webhooks, Holds: w.holds, Metrics: w.telemetry.metrics, Logger: w.deps.Logger}
	if w.storage.shared != nil {
		c.Ended, c.Void = w.storage.shared.Ended, w.storage.shared.Void
	}
	if w.telemetry.tracer != nil {
		c.Tracer = w.telemetry.tracer
	}
	c.Calls, c.Finished = w.telemetry.calls, w.jobFinished
	c.WaitReason = w.longestWaitReason
	c.Files = w.storage.bodies
	c.History = w.storage.history
	c.Dispatched = func(s job.Snapshot) { w.live.Add(s.Job) } // its transcript may have expired, or been lost
	if o := w.observer(); o != nil {
		c.Dispatched = func(s job.Snapshot) { w.live.Add(s.Job); o.dispatched(s) }
		c.Finished = func(s job.Snapshot) { w.jobFinished(s); o.ended(s) }
	}
	return worker.NewEnding(c)
}

func (w *jobWiring) jobFinished(s job.Snapshot) {
	w.watch.Changed(s.Job.ID)
	w.regionKeys.Ended(s)
	w.groups.Finished(s.Job)
	if s.Job.Request.BatchLine != nil {
		w.batches.service.Finished(s)
	}
	if w.order.Covers(s.Job) {
		w.order.Finished(s.Job)
	}
}

func (w *jobWiring) newJobRunner() *runner.Jobs {
	w.clients = w.newRelay()
	sender := dispatch.New(dispatch.Config{
		Client: w.transport.egress, MaxResponseBytes: w.cfg.MaxResponseBytes, Files: w.storage.bodies,
	})
	wholeBytes, otherBytes := w.cfg.resultBytes()
	attempts := worker.New(worker.Config{
		Store: w.records, Record: w.storage.store.Record, Pools: w.pool.registry, Payloads: w.payloads, Clients: w.clients, Isolation: w.models.isolation,
		Ending: w.completion, Wake: w.wakeScheduler, StoreRest: w.batches.storeRest, ReserveResult: w.batches.reserveResult, NodeID: w.cfg.NodeID,
		Sender:  w.transport.watchSchemas(sender),
		Timeout: w.limits.policy.TargetTimeout, DirectTimeout: w.cfg.Proxy.DirectTimeout(), Logger: w.deps.Logger, Registerer: w.deps.Registry,
		Confine: w.models.confine, Revoked: w.models.isRevoked, SendLimit: w.transport.sendLimit,
		Policy: worker.Policy{
			Overdue:    w.storage.overdue(),
			BackoffMax: w.cfg.RetryMaxBackoff(), RetryAfterMax: w.cfg.RetryAfterMax(), QueuedTTL: w.cfg.QueuedTTL(),
			CompletedTTL: w.cfg.CompletedTTL(), FailedTTL: w.cfg.FailedTTL(), ResultMaxBytes: int(otherBytes),
		},
		WholeResultBytes: int(wholeBytes), ResultRoom: w.storage.resultRoom, Shares: w.storage.shares,
	})
	return &runner.Jobs{Attempts: w.transport.attempts, Memory: w.newMemoryBudget(job.Calls, responseMemoryDivisor), Worker: attempts}
}

// newRelay returns the part that passes responses to the clients that wait for them.
func (w *jobWiring) newRelay() *relay.Clients {
	_, storedBytes := w.cfg.resultBytes()
	return relay.New(relay.Config{
		MemoryBytes: w.memoryLimit() / relayMemoryDivisor, ReadAheadBytes: w.cfg.MaxResponseBytes, Registerer: w.deps.Registry,
		Spool: relay.SpoolConfig{
			MaxBytes: w.cfg.SpoolMaxBytes, MaxResponseBytes: w.cfg.SpoolResponseMaxBytes, StoredBytes: storedBytes,
			TTL: time.Duration(w.cfg.SpoolTTLSeconds) * time.Second, Dir: w.tempDir(), Logger: w.deps.Logger,
			FreeBytes: func() (int64, error) { free, _, err := w.diskSpace(); return free, err },
		},
	})
}

// addOrderKeys enables order keys if the store supports them.
func (w *jobWiring) addOrderKeys() {
	if indexed, ok := w.storage.local.(ordering.Store); ok {
		w.order = ordering.New(ordering.Config{
			Store: indexed, Scheduler: w.scheduler, Draining: w.draining.Load, QueuedTTL: w.cfg.QueuedTTL(), Logger: w.deps.Logger,
			Admit: w.admission.AdmitParked, NodeID: w.cfg.memberID(),
		})
		w.completion.FinishingOrdered = w.order.Finishing
		w.register(feature{Name: "order keys", Run: w.order.Run})
	}
}

// recoverWork queues what the previous process has left.
func (w *jobWiring) recoverWork(ctx context.Context) error {
	found, err := recovery.Run(ctx, recovery.Config{
		Store: w.storage.store, Jobs: w.queue, Webhooks: w.webhooks, Policy: w.storage.recovery, Tracer: w.completion.Tracer,
		Finished: w.completion.Finished, Interrupted: w.telemetry.calls.Interrupted,
	})
	if err != nil {
		return err
	}
	if w.order != nil {
		if err := w.order.Recover(ctx); err != nil {
			return fmt.Errorf("recover order keys: %w", err)
		}
	}
	if w.groups != nil {
		if err := w.groups.Recover(ctx); err != nil {
			return fmt.Errorf("recover groups: %w", err)
		}
	}
	if found.Delayed > 0 {
		w.delayed.Add(int64(found.Delayed))
	}
	w.deps.Logger.Info("recovered jobs", "interrupted", found.Interrupted, "queued", found.Jobs,
		"deliveries", found.Webhooks, "retries", found.Retries, "delayed", found.Delayed)
	return nil
}
