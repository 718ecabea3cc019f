package node

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/node/api"
	"github.com/aquifer-fleet/aquifer/node/drain"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/outbound"
	"github.com/aquifer-fleet/aquifer/registry"
)

// addDrainMode registers drain mode, if it is enabled. Drain mode reports finished jobs to a sink and clears an idle node
// for its next tenant. See docs/operate/control-plane.md.
func (n *Node) addDrainMode(p *parts) error {
	c := n.cfg.Drain
	if !c.Enabled {
		return nil
	}
	cfg := drain.Config{
		Ledger: p.store, Unfinished: p.backlog, Released: p.pingNow,
		Quiet: n.cfg.Pacing.Idle(), Timer: seconds(c.TimerSeconds), BatchInterval: c.interval(), BatchMaxEvents: c.BatchMaxEvents,
		Sink: c.Sink, WebhookURL: c.WebhookURL, Send: p.signer.Poster(outbound.Transport{Client: p.egress}),
		Logger: n.deps.Logger, Registerer: n.deps.Registry,
	}
	if c.toValkey() {
		cfg.Keys = p.shared.Region
		if n.cfg.Remote.ResultEnabled {
			cfg.Results = p.shared.SaveResults
		}
	}
	d, err := drain.New(cfg)
	if err != nil {
		return err
	}
	p.register(feature{
		name:   "drain mode",
		health: func(h *api.Health) { h.Drain = d.View() },
		ping:   func(r *registry.Report) { r.DrainState = string(d.View().State) },
		run:    d.Run,
		stop: func(deadline time.Time) error {
			// The final flush leaves half of the time to the features that stop after it.
			ctx, cancel := context.WithTimeout(context.Background(), min(time.Until(deadline), maxPhaseTime)/2)
			defer cancel()
			if err := d.Flush(ctx); err != nil {
				n.deps.Logger.Warn("could not flush the whole ledger; the next process sends the rest", "error", err)
			}
			return nil
		},
	})
	return nil
}
