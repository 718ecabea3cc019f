package failover

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/display"
	"github.com/aquifer-fleet/aquifer/internal/network/hostname"
	"github.com/aquifer-fleet/aquifer/node/internal/batches"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const questionPath = "/internal/regions/check"

// scope says within what an address names one server. A move with a scope takes the work for that scope and the wider ones.
type scope int

const (
	unresolved scope = iota
	public
	private
	loopback
)

// scopeOfMode returns the scope of a value of AQUIFER_REGION_FAILOVER. That of off is unresolved.
func scopeOfMode(mode string) scope {
	switch mode {
	case "jobs":
		return public
	case "all":
		return private
	}
	return unresolved
}

// scopeOfCommand returns the scope of a command with or without --all.
func scopeOfCommand(all bool) scope {
	if all {
		return loopback
	}
	return public
}

func scopeOfAddr(ip netip.Addr) scope {
	shared := netip.MustParsePrefix("100.64.0.0/10") // RFC 6598, which Tailscale and some Kubernetes networks use
	switch ip = ip.Unmap(); {
	case ip.IsLoopback(), ip.IsUnspecified():
		return loopback
	case ip.IsPrivate(), ip.IsLinkLocalUnicast(), shared.Contains(ip):
		return private
	}
	return public
}

// scopeOfHost returns the narrowest scope among a host's addresses at this node.
func (s *Service) scopeOfHost(ctx context.Context, host string) (narrowest scope) {
	ip, name, _ := hostname.Parse(host) // an invalid host does not resolve
	switch {
	case ip.IsValid():
		return scopeOfAddr(ip)
	case strings.HasSuffix("."+name, ".localhost"):
		return loopback
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout/2)
	defer cancel()
	addresses, _ := s.LookupIP(ctx, name)
	for _, ip := range addresses {
		narrowest = max(narrowest, scopeOfAddr(ip))
	}
	return narrowest
}

// question asks a region either about a host, or about its settings for a route and a pool, which may be empty.
type question struct{ Region, Route, Pool, Host string }

type answer struct {
	Lacks string
	Scope scope
	// Allowed comes with Lacks.
	Allowed Domains
}

func (s *Service) answerHere(ctx context.Context, q question) (answer, error) {
	if q.Host != "" {
		return answer{Scope: s.scopeOfHost(ctx, q.Host)}, nil
	}
	return answer{Lacks: s.Lacks(q.Route, q.Pool), Allowed: s.Allowed}, nil
}

func (s *Service) answer(ctx context.Context, q question) (a answer, err error) {
	switch cached, ok := s.answers.get(q); {
	case ok:
		return cached, nil
	case q.Region == s.Region:
		a, err = s.answerHere(ctx, q)
	default:
		a, err = ask[answer](ctx, s.regions(), q.Region, questionPath, q)
	}
	if err == nil {
		s.answers.set(q, a)
	}
	return a, err
}

// needs is what the remaining work of a job needs in its new region.
type needs struct {
	route, pool, host, webhookHost string
	// In a takeover, the job's target must not be paused in the lost region.
	lostRegion, target string
}

func needsOf(q *job.Request) needs {
	n := needs{route: q.Route, pool: q.PoolID, webhookHost: hostOf(q.WebhookURL)}
	if q.PoolID == "" {
		n.host = hostOf(q.URL)
	}
	return n
}

func needsOfWork(h store.Handed) needs {
	switch {
	case h.Finished():
		return needs{}
	case h.Job.IsRecord():
		return needs{route: batches.RouteOf(h.Job)}
	case h.Line() == job.Deliveries:
		return needs{webhookHost: hostOf(h.Job.Request.WebhookURL)}
	}
	return needsOf(&h.Job.Request)
}

func hostOf(rawURL string) string {
	u, err := url.Parse(job.TargetOf(rawURL))
	if err != nil {
		return ""
	}
	return u.Hostname()
}

// Domains are the domains that a region allows for targets and for webhooks. An empty list allows all.
type Domains struct{ URL, Webhook []string }

// lacks names a host that the work needs and the setting that forbids it, or returns "".
func (d Domains) lacks(n needs) string {
	switch {
	case n.host != "" && !(job.Rules{URLDomains: d.URL}).AllowsHost(n.host):
		return n.host + " in AQUIFER_ALLOWED_URL_DOMAINS"
	case n.webhookHost != "" && !(job.Rules{URLDomains: d.Webhook}).AllowsHost(n.webhookHost):
		return n.webhookHost + " in AQUIFER_ALLOWED_WEBHOOK_DOMAINS"
	}
	return ""
}

// withAll stands in an obstacle for the command that overrides it.
const withAll = "\x00"

// obstacle returns why work cannot move to a region, and the remedy. It returns "" if it can.
func (s *Service) obstacle(ctx context.Context, n needs, to string, limit scope) string {
	if host := (job.Lane{Target: n.target}).Host(); host != "" && s.PausedOnlyIn(n.lostRegion, host) {
		return fmt.Sprintf("%s is paused in %s. Pause it in %s too, or run `aquifer targets resume %s --fleet`, and repeat a manual takeover",
			host, n.lostRegion, to, display.ShellWord(host))
	}
	if cmp.Or(n.route, n.pool, n.host, n.webhookHost) != "" {
		switch a, err := s.answer(ctx, question{Region: to, Route: n.route, Pool: n.pool}); {
		case err != nil:
			return to + " does not respond"
		case a.Lacks != "":
			return fmt.Sprintf("%s lacks %s. Add it there", to, a.Lacks)
		case a.Allowed.lacks(n) != "":
			return fmt.Sprintf("%s lacks %s. Add it there", to, a.Allowed.lacks(n))
		}
	}
	for _, host := range []string{n.host, n.webhookHost} {
		if host == "" || limit == loopback {
			continue
		}
		// After an error the host is unresolved. A region that has lost its egress may resolve no name.
		a, _ := s.answer(ctx, question{Region: s.Region, Host: host})
		if a.Scope == unresolved {
			a, _ = s.answer(ctx, question{Region: to, Host: host})
		}
		if cmp.Or(a.Scope, private) > limit {
			what := [...]string{unresolved: "does not resolve", private: "is a private address", loopback: "is a loopback address"}[a.Scope]
			return fmt.Sprintf("%s %s. If it is the right server in %s too, run %s", host, what, to, withAll)
		}
	}
	return ""
}

// maxObstacles bounds a report, because clients choose the hosts.
const maxObstacles = 10

// obstacles counts the jobs that stay for each reason.
type obstacles map[string]int

func (o obstacles) add(reason string, jobs int) {
	if o[reason] == 0 && len(o) >= maxObstacles {
		reason = "of further reasons like these"
	}
	o[reason] += jobs
}

func (o obstacles) total() (jobs int) {
	for _, n := range o {
		jobs += n
	}
	return jobs
}

// sentences describes the obstacles of a command.
func (o obstacles) sentences(command string) (list []string) {
	for _, reason := range slices.Sorted(maps.Keys(o)) {
		subject := fmt.Sprintf("%d jobs wait", o[reason])
		if o[reason] == 1 {
			subject = "1 job waits"
		}
		list = append(list, subject+", because "+strings.ReplaceAll(reason, withAll, "`"+command+" --all`"))
	}
	return list
}
