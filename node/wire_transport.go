package node

import (
	"context"
	"fmt"

	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/node/internal/api"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/l8/schema"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/l8/signing"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/reach"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/outbound"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/sendlimit"
	"github.com/aquifer-fleet/aquifer/node/internal/worker"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/l8"
)

// transportParts holds what the requests to targets and webhook receivers pass through.
type transportParts struct {
	// attempts is the context of all those requests, and deliveries is its child for the requests to receivers.
	attempts, deliveries           context.Context
	abortAttempts, abortDeliveries context.CancelFunc

	egress      *egress.Client
	sendLimit   *sendlimit.Limiter // nil without Deps.Descriptors
	reach       *reach.Monitor     // nil without handoff
	regionReach *reach.Monitor     // nil unless jobs move between regions
	signer      *signing.Signer
	schemas     *schema.Checker // nil without schema validation
}

func (p *transportParts) close() {
	if p.abortAttempts != nil {
		p.abortAttempts()
	}
	if p.egress != nil {
		p.egress.Close()
	}
}

// watchSchemas wraps the sender of attempts, so that a target's responses can announce new request schemas.
func (p *transportParts) watchSchemas(s worker.Sender) worker.Sender {
	if p.schemas == nil {
		return s
	}
	return p.schemas.Watch(s)
}

type transportWiring struct {
	*env
	*transportParts
	storage *storageParts
}

// build creates the guarded client for targets, webhook receivers and the control plane.
func (w *transportWiring) build(context.Context) (err error) {
	w.attempts, w.abortAttempts = context.WithCancel(context.Background())
	w.deliveries, w.abortDeliveries = context.WithCancel(w.attempts)
	cfg := egress.Config{
		Public: w.cfg.Egress == "public", Allow: w.cfg.EgressAllow, Dial: w.deps.Dial, LookupIP: w.followIP, Proxy: w.cfg.OutboundProxy.selector(),
		UsersReachPrivate: w.cfg.Egress == "any",

		FollowRedirects: w.cfg.FollowRedirects, Secret: job.Secret, HopAllowed: w.cfg.jobRules().AllowsHost,
		Context: w.deliveries, MaxIdleConns: w.idleConns(), Authorities: w.authorities.system, Registerer: w.deps.Registry,
	}
	if w.cfg.handsOff() {
		w.reach = reach.NewMonitor()
		cfg.WatchDial = w.reach.WatchDial
	}
	if w.cfg.movesBetweenRegions() {
		if w.regionReach = reach.NewMonitor(); w.cfg.Regions.failsOver() {
			cfg.WatchDial = w.watchDialForRegions
		}
	}
	if w.egress, err = egress.New(cfg); err != nil {
		return fmt.Errorf("egress: %w", err)
	}
	w.sendLimit = w.newSendLimiter(w.egress, w.storage.bodies)
	w.storage.bodies.MayOpen = w.sendLimit.HasSpare
	return w.addSigning()
}

// watchDialForRegions is egress.Config.WatchDial for a node whose jobs may leave the region.
func (w *transportWiring) watchDialForRegions(ctx context.Context, address string, abort func(error)) (done func(error)) {
	if w.reach == nil {
		return w.regionReach.WatchDial(ctx, address, abort)
	}
	inCluster, inFleet := w.reach.WatchDial(ctx, address, abort), w.regionReach.WatchDial(ctx, address, abort)
	return func(err error) {
		inCluster(err)
		inFleet(err)
	}
}

// schemaMemoryDivisor lets one validation take half of the budget for request bodies.
const schemaMemoryDivisor = 16

// addSigning loads the node's L8 identity, and builds the signer of deliveries and the checker of request schemas.
func (w *transportWiring) addSigning() error {
	c := w.cfg.Signing
	secrets, err := signing.ParseSecrets(c.WebhookSecrets)
	if err != nil {
		return err
	}
	identity, err := signing.LoadIdentity(signing.IdentityConfig{
		FS: w.deps.FS, PrivateKey: c.L8PrivateKey, KeyPath: c.L8KeyPath, DBPath: w.cfg.DBPath, Logger: w.deps.Logger,
	})
	if err != nil {
		return err
	}
	receiver, err := l8.NewReceiver(l8.Config{Key: identity.Key, ServiceName: "aquifer"})
	if err != nil {
		return err
	}
	transport := outbound.Transport{Client: w.egress}
	w.signer = signing.New(signing.Config{
		Identity: identity, Secrets: secrets, Transport: transport, AllowsHost: job.Rules{URLDomains: w.cfg.AllowedWebhookDomains}.AllowsHost,
		Logger: w.deps.Logger, Registerer: w.deps.Registry,
	})
	if c.SchemaValidation {
		w.schemas = schema.New(schema.Config{
			Transport: transport, Changed: w.signer.Forget, Memory: w.storage.gate, MaxBytes: w.memoryLimit() / schemaMemoryDivisor, Logger: w.deps.Logger,
		})
	}
	publicKey := receiver.Metadata().PublicKey
	w.register(feature{
		Name:      "l8",
		Backup:    func(_ context.Context, dir string) error { return identity.Export(dir, c.L8PrivateKey == "") },
		Configure: func(c *api.Config) { c.L8 = receiver },
		Health:    func(h *api.Health) { h.L8Protocol, h.L8PublicKey = l8.Version, publicKey },
	})
	return nil
}
