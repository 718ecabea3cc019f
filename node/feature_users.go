package node

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/httpapi/users"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/userlimit"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// currentRoutes returns the named routes, or nil before addRoutes.
func (n *Node) currentRoutes() routing.Table {
	if service := n.via.Load(); service != nil {
		return service.Routes()
	}
	return nil
}

// newUserPolicy returns the limits of users, which follow the current routes.
func (n *Node) newUserPolicy(p *parts) *userlimit.Policy {
	return &userlimit.Policy{
		TokensToday: p.ledger.TokensToday,
		Limits: func(k userlimit.Key) userlimit.Limits {
			if route := n.currentRoutes()[k.Route]; route != nil {
				return userlimit.Limits(route.LimitsOf(k.User))
			}
			return userlimit.Limits{}
		},
		Covers: func(target string) bool {
			for _, route := range n.currentRoutes() {
				if len(route.Users) > 0 && route.Target() == target {
					return true
				}
			}
			return false
		},
	}
}

// addUserReport registers GET /users.
func (n *Node) addUserReport(p *parts) error {
	service := &users.Service{Table: n.currentRoutes, Activity: p.jobs.UserActivity, Ledger: p.ledger}
	if p.cluster != nil {
		service.Peers = p.cluster
	}
	p.register(feature{name: "users", routes: service.Routes()})
	return nil
}

// checkRequest is intake.Config.Check. A line of a batch waits for its user's next day, where any other new call is rejected.
func (p *parts) checkRequest(ctx context.Context, r *job.Request) error {
	if err := p.heir.CheckRequest(r); err != nil {
		return err
	}
	if r.Route != "" && r.BatchLine == nil {
		if err := p.users.Exhausted(userlimit.KeyOf(r), r.Call, time.Now()); err != nil {
			return err
		}
	}
	if p.schemas == nil {
		return nil
	}
	return p.schemas.Check(ctx, r)
}

// demandOf counts the unfinished jobs of a target, without those that wait for limits of their users.
func (p *parts) demandOf(target string) int {
	calls, batchLines := p.jobs.BlockedByUsers(target)
	return max(p.jobs.Load(job.Lane{Target: target}).TargetBacklog-calls-batchLines, 0)
}
