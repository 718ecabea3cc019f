package fleetjobs

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// RedrivenPath is where a node asks a peer which jobs the peer has redriven or redelivered. That changes only one copy
// of a finished job. There are several between an owner's return and that of its jobs, and after a move between
// regions.
const RedrivenPath = "/internal/jobs/redriven"

// RedrivenJobs is the response at RedrivenPath.
type RedrivenJobs struct {
	JobIDs []string `json:"job_ids"`
	// Webhooks lists the jobs whose webhook is pending or delivered, by that state.
	Webhooks map[job.WebhookState][]string `json:"webhooks,omitzero"`
	// Reruns has the IDs of the reruns, and Claims counts the redrives in progress.
	Reruns []string `json:"reruns,omitzero"`
	Claims int      `json:"claims,omitzero"`
	// Unknown says why an absent node may have redriven more of the jobs, or is "".
	Unknown string `json:"unknown,omitzero"`
}

// scopeOfCopies returns the scope in which other nodes may have copies of this node's finished jobs.
func (s *Service) scopeOfCopies() fanout.Scope {
	if s.regionsShareJobs() {
		return fanout.Fleet
	}
	return fanout.Region
}

// notRedriven returns those of at most MaxLimit jobs that have not been redriven on any node. It returns a fault if
// it cannot tell.
func (s *Service) notRedriven(ctx context.Context, jobs []job.ID) ([]job.ID, error) {
	found := s.Redriven(ctx, s.scopeOfCopies(), jobs)
	rest := slices.DeleteFunc(slices.Clone(jobs), func(id job.ID) bool { return slices.Contains(found.JobIDs, id.String()) })
	if len(rest) == 0 {
		return nil, nil
	}
	return rest, found.checkKnown()
}

// checkKnown returns a fault if an absent node may have redriven one of the jobs. It is a Conflict, because a client
// that retries would wait for an operator.
func (r RedrivenJobs) checkKnown() error {
	if r.Unknown == "" {
		return nil
	}
	return fault.New(fault.Conflict, "%s", r.Unknown)
}

// addFromHolders adds the reruns of absent members, according to their holders.
func (s *Service) addFromHolders(ctx context.Context, all *RedrivenJobs, absent []fanout.Missing, jobs []job.ID) {
	for _, m := range absent {
		if m.Node == "" || s.cfg.RerunsOf == nil {
			continue
		}
		reruns, known := s.cfg.RerunsOf(ctx, m.Node, jobs)
		for id, rerun := range reruns {
			all.JobIDs, all.Reruns = append(all.JobIDs, id.String()), append(all.Reruns, rerun.String())
		}
		if !known {
			all.Unknown = "node " + m.Node + " is away, and may have redriven the job already; start that node, or if " +
				"it is gone, take it over or forget it as `aquifer fleet` advises"
		}
	}
}

// notRedelivered returns the jobs of a page, except those whose webhook is pending or delivered on another member. The
// page may have selected a stale copy of them for the given state.
func (s *Service) notRedelivered(ctx context.Context, page Selection, state job.WebhookState) []Selected {
	if state == job.WebhookPending {
		return page.Jobs
	}
	others := s.Redriven(ctx, fanout.Region, page.ids()).Webhooks
	delete(others, state)
	changed := slices.Concat(others[job.WebhookPending], others[job.WebhookDelivered])
	return slices.DeleteFunc(slices.Clone(page.Jobs), func(j Selected) bool {
		return slices.Contains(changed, j.Summary.JobID)
	})
}

// Redriven returns the jobs that a node in a scope has redriven or redelivered. The holder of an absent member answers
// for it. Without holders such a member is skipped, because it would block all redrives. Redriven reads its own store last, because a changed copy may be moving
// here.
func (s *Service) Redriven(ctx context.Context, scope fanout.Scope, jobs []job.ID) RedrivenJobs {
	all := RedrivenJobs{Webhooks: make(map[job.WebhookState][]string)}
	if len(jobs) == 0 {
		return all
	}
	ids := make([]string, len(jobs))
	for i, id := range jobs {
		ids[i] = id.String()
	}
	path := RedrivenPath + "?ids=" + strings.Join(ids, ",")
	result, _ := fanout.Ask(ctx, s.cfg.Peers, fanout.Request[RedrivenJobs]{
		Scope: scope, Timeout: peerListTimeout, Results: true,
		Member: fanout.GetJSON[RedrivenJobs](s.cfg.Cluster, path),
		Region: fanout.GetJSON[RedrivenJobs](s.otherRegions(), path+"&scope=region"),
	})
	s.addFromHolders(ctx, &all, result.Missing, jobs)
	for _, found := range result.All() {
		all.Unknown = cmp.Or(all.Unknown, found.Unknown)
		all.JobIDs = append(all.JobIDs, found.JobIDs...)
		all.Reruns = append(all.Reruns, found.Reruns...)
		all.Claims += found.Claims
		for state, ids := range found.Webhooks {
			all.Webhooks[state] = append(all.Webhooks[state], ids...)
		}
	}
	for i, id := range jobs {
		// The claim is read first, because it ends after the store has the rerun.
		if _, claimed := s.redriveClaims.Load(id); claimed {
			all.Claims++
		}
		snap, _ := s.cfg.Jobs.Get(ctx, id) // zero after an error
		if !snap.State.RedrivenAs.IsZero() {
			all.JobIDs = append(all.JobIDs, ids[i])
			all.Reruns = append(all.Reruns, snap.State.RedrivenAs.String())
		}
		if state := snap.Webhook.State; state == job.WebhookPending || state == job.WebhookDelivered {
			all.Webhooks[state] = append(all.Webhooks[state], ids[i])
		}
	}
	return all
}
