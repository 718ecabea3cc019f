package node

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/api"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/cancellation"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/retention"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/inbound"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/userlimit"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/idempotency"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/keylookup"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/proxy"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/tracing"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// intakeParts holds what turns requests into jobs.
type intakeParts struct {
	service  *intake.Intake
	webhooks *cancellation.Webhooks
}

type intakeWiring struct {
	*env
	*intakeParts
	telemetry *telemetryParts
	storage   *storageParts
	transport *transportParts
	limits    *limitParts
	jobs      *jobParts
	peers     *peerParts
}

func (w *intakeWiring) build(context.Context) error {
	in := w.newIntake(w.addInboundPacing())
	w.service = in
	w.addCredentialRemoval()
	direct, webhooks := w.newProxy(in), w.newWebhookControl(in)
	w.webhooks = webhooks
	w.register(feature{Name: "intake", Configure: func(c *api.Config) { c.Intake, c.Proxy, c.Webhooks = in, direct, webhooks }})
	return nil
}

// addCredentialRemoval removes the credentials of the completed jobs in the history.
func (w *intakeWiring) addCredentialRemoval() {
	if s, ok := w.storage.local.(retention.CleanerStore); ok {
		c := &retention.Cleaner{
			Store: s, MinAge: defaultCompletedTTL, Remove: routing.RemoveCredentials, Scheduler: w.jobs.scheduler,
			Logger: w.deps.Logger,
		}
		if w.storage.holders != nil { // a copy in Valkey has expired by then
			c.Changed = w.storage.replicator.MarkChanged
		}
		w.register(feature{Name: "credential removal", Run: c.Run})
	}
}

// addInboundPacing registers the meter that advertises a submission rate to clients. It returns nil if the feature is off.
func (w *intakeWiring) addInboundPacing() *inbound.Meter {
	c := w.cfg.Inbound
	if !c.Enabled {
		return nil
	}
	meter := inbound.NewMeter(
		inbound.Config{BenchmarkRPS: float64(c.BenchmarkRPS), StartPercent: float64(c.StartPercent)},
		func() int { return w.jobs.queue.Stats().Waiting })
	meter.HasRoom = w.telemetry.load.HasRoom
	meter.Register(w.deps.Registry)
	w.register(feature{
		Name:      "inbound pacing",
		Configure: func(c *api.Config) { c.Advertise = meter.Advertise },
		Health:    func(h *api.Health) { h.Inbound = new(api.Inbound(meter.View())) },
		Run:       meter.Run,
	})
	return meter
}

// newIntake returns the part that turns requests into jobs. meter may be nil.
func (w *intakeWiring) newIntake(meter *inbound.Meter) *intake.Intake {
	c := intake.Config{
		Store: w.storage.store, Calls: w.jobs.queue, Deliveries: w.jobs.webhooks, Admission: w.jobs.admission, Draining: w.draining.Load,
		Wake: w.jobs.scheduler.Wake, Delayer: w.jobs.delayer, Delayed: w.jobs.delayed, Record: w.storage.store.Record, FindOnPeers: w.addKeyLookup(),
		AdmitJob: w.storage.admitJob, QueuedTTL: w.cfg.QueuedTTL(), Strict: w.cfg.IdempotencyStrict,
		Sync: w.storage.store.Sync, Repeated: w.peers.operations.Repeated,
		IDs: job.IDs{Tag: w.cfg.nodeTag(), Rand: w.deps.Rand},
		// The target's header decides whether tenants share one queue. Without it the setting decides, and a client can opt out.
		Shared: func(target string, isolate bool) bool {
			shared := w.cfg.Pacing.AccountQueue == "off" && !isolate
			if perTenant, ok := w.jobs.queue.AccountQueue(target); ok {
				shared = !perTenant
			}
			return shared && w.limits.policy.TargetDelivery(job.Lane{Target: target}.Host()).MaxConcurrentPerTenant == 0
		},
	}
	if w.cfg.claimsKeys() {
		c.Region = idempotency.Claims{Shared: w.storage.shared, DirectTimeout: w.cfg.Proxy.DirectTimeout()}
	} else if w.storage.shared != nil {
		c.Reran = w.storage.shared.Stored // Valkey has the original's result
	}
	if w.storage.replicator != nil {
		c.Copies, c.CopiesInValkey = w.storage.replicator, w.storage.valkey != nil
	}
	if w.jobs.order != nil {
		c.ReserveOrder = w.jobs.order.Reserve
	}
	if w.jobs.groups != nil {
		c.Groups = w.jobs.groups
	}
	c.Check, c.AdmitWeb, c.FindWeb = w.checkRequest, w.storage.gate.AdmitWeb, w.jobs.records.Lookup
	if w.cfg.Tracing.enabled() {
		c.Trace = tracing.Capture
	}
	if meter != nil {
		c.Inserted = meter.Inserted
	}
	c.Queued = w.jobs.live.Add
	if o := w.observer(); o != nil {
		c.Queued = func(j *job.Job) { w.jobs.live.Add(j); o.queued(j) }
	}
	if w.peers.failover != nil {
		w.peers.failover.ExtendIntake(&c)
	}
	return intake.New(c)
}

// addKeyLookup registers the lookup of idempotency keys between cluster members, and returns the intake's hook. The hook is nil
// without a cluster. Nodes with shared idempotency use it too, because Valkey may have lost a key.
func (w *intakeWiring) addKeyLookup() func(context.Context, *job.Request) (*intake.Remote, func(), error) {
	if w.peers.keys == nil {
		return nil
	}
	w.register(feature{
		Name: "key lookup", Routes: peerRoute(keylookup.Path, w.peers.keys), Run: w.peers.keys.Run,
		Drain: func(context.Context) func() { w.peers.keys.ProbeNow(); return nil }, // the calls' time depends on which peers are available
	})
	return w.peers.keys.Find
}

// checkRequest is intake.Config.Check. A line of a batch waits for its user's next day, where any other new call is rejected.
func (w *intakeWiring) checkRequest(ctx context.Context, r *job.Request) error {
	if err := w.peers.heir.CheckRequest(r); err != nil {
		return err
	}
	if r.Route != "" && r.BatchLine == nil {
		if err := w.limits.users.Exhausted(userlimit.KeyOf(r), r.Call, time.Now()); err != nil {
			return err
		}
	}
	if w.transport.schemas == nil || r.TakesResults() { // the latter has no body yet
		return nil
	}
	return w.transport.schemas.Check(ctx, r)
}

// newProxy returns the part behind POST /proxy. Direct attempts share their context and their memory budget with queued
// attempts.
func (w *intakeWiring) newProxy(in *intake.Intake) *proxy.Proxy {
	return proxy.New(proxy.Config{
		Intake: in, Worker: w.jobs.runner.Worker, Hub: w.jobs.hub, Attempts: w.transport.attempts, Room: w.jobs.runner.Memory, Load: w.jobs.admission.Load,
		Rerouting: w.jobs.queue.Rerouting, Keep: in.Keep, Clients: w.jobs.clients, Registerer: w.deps.Registry,
		AwaitHost: w.jobs.queue.AwaitHost, HostWait: w.jobs.runner.Worker.DirectTimeout,
	})
}

// newWebhookControl returns the part that drops and redelivers webhooks.
func (w *intakeWiring) newWebhookControl(in *intake.Intake) *cancellation.Webhooks {
	control := &cancellation.Webhooks{
		Canceller: w.jobs.canceller, Queue: w.jobs.webhooks, Runner: w.jobs.hookRunner,
		EndBackoff: w.jobs.scheduler.RequeueDelivery,
		Requeue: func(ctx context.Context, id job.ID) error {
			w.peers.operations.Redelivering(ctx, id)
			return in.Redeliver(ctx, id)
		},
	}
	control.Rewriter, _ = w.storage.local.(store.Rewriter)
	if w.storage.replicator != nil {
		control.Copies = w.storage.replicator
	}
	return control
}
