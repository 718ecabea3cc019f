package node

import (
	"context"

	"github.com/aquifer-fleet/aquifer/node/api"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/l8/schema"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/l8/signing"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/outbound"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/l8"
	"github.com/aquifer-fleet/aquifer/node/worker"
)

// schemaMemoryDivisor lets one validation take half of the budget for request bodies.
const schemaMemoryDivisor = 16

// addSigning loads the node's L8 identity, and builds the signer of deliveries and the checker of request schemas.
func (n *Node) addSigning(p *parts) error {
	c := n.cfg.Signing
	secrets, err := signing.ParseSecrets(c.WebhookSecrets)
	if err != nil {
		return err
	}
	identity, err := signing.LoadIdentity(signing.IdentityConfig{
		FS: n.deps.FS, PrivateKey: c.L8PrivateKey, KeyPath: c.L8KeyPath, DBPath: n.cfg.DBPath, Logger: n.deps.Logger,
	})
	if err != nil {
		return err
	}
	receiver, err := l8.NewReceiver(l8.Config{Key: identity.Key, ServiceName: "aquifer"})
	if err != nil {
		return err
	}
	transport := outbound.Transport{Client: p.egress}
	p.signer = signing.New(signing.Config{
		Identity: identity, Secrets: secrets, Transport: transport, AllowsHost: job.Rules{URLDomains: n.cfg.AllowedWebhookDomains}.AllowsHost,
		Logger: n.deps.Logger, Registerer: n.deps.Registry,
	})
	if c.SchemaValidation {
		p.schemas = schema.New(schema.Config{
			Transport: transport, Changed: p.signer.Forget, Memory: p.gate, MaxBytes: n.MemoryLimit() / schemaMemoryDivisor, Logger: n.deps.Logger,
		})
	}
	publicKey := receiver.Metadata().PublicKey
	p.register(feature{
		name:      "l8",
		backup:    func(_ context.Context, dir string) error { return identity.Export(dir, c.L8PrivateKey == "") },
		configure: func(c *api.Config) { c.L8 = receiver },
		health:    func(h *api.Health) { h.L8Protocol, h.L8PublicKey = l8.Version, publicKey },
	})
	return nil
}

// watchSchemas wraps the sender of attempts, so that a target's responses can announce new request schemas.
func (p *parts) watchSchemas(s worker.Sender) worker.Sender {
	if p.schemas == nil {
		return s
	}
	return p.schemas.Watch(s)
}
