package routes

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/models/promptcache"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/stats"
)

// Stats is the state of a route.
type Stats struct {
	Route *routing.Route
	Owner string     // the ID of the member that schedules all calls of the route, or ""
	Down  bool       // no backend works
	Keys  []KeyStats // sorted by Key and Model
	// Backends holds the members of the route's pool, with their quotas for Keys.
	Backends []stats.Backend
	// PromptCache is that of a route's only server. It is zero for a pool, without max_concurrent: auto, and in the view of one user.
	PromptCache promptcache.View
	// InFlight counts all requests in flight to the route's target, also those of jobs and batches. It is 0 in the view of one user.
	InFlight int
}

// KeyStats is the state of one API key and model on a route.
type KeyStats struct {
	stats.Row
	// Bottleneck and Quotas cover the calls of all users, because they share the limits. Bottleneck is zero if Waiting is.
	Bottleneck pace.Bottleneck
	Quotas     []pace.QuotaView
}

// Stats returns the state of the routes, sorted by name. It counts the calls of one user, or of all if user is "".
func (s *Service) Stats(user string) []Stats {
	waiting, inFlight := s.activeCalls()
	table := s.Routes()
	all := make([]Stats, 0, len(table))
	for _, name := range slices.Sorted(maps.Keys(table)) {
		route := Stats{Route: table[name], Down: s.isDown(table[name])}
		route.Owner, _ = s.Owner(name)
		target := route.Route.Target()
		forecast := s.cfg.Queue.Forecast(target)
		rows := s.recorders.of(name).Rows(user, stats.Active{Waiting: waiting[name], InFlight: inFlight[name]})
		if user == "" {
			view, _, _ := s.cfg.Queue.View(target, 0) // zero for an unused target
			route.InFlight = view.InFlight
			route.PromptCache, _ = s.cfg.Queue.PromptCache(target)
		}
		if pool := route.Route.Pool; pool != "" {
			route.Backends = s.cfg.Pools.Backends(pool, rows)
		}
		for _, row := range rows {
			k := KeyStats{Row: row, Quotas: s.cfg.Queue.Quotas(target, row.LimitKey)}
			if k.Waiting > 0 {
				k.Bottleneck = cmp.Or(forecast.Keys[row.LimitKey], forecast.Bottleneck)
			}
			route.Keys = append(route.Keys, k)
		}
		all = append(all, route)
	}
	return all
}

// activeCalls returns the calls that wait for an attempt, and one call for each request in flight, by route.
func (s *Service) activeCalls() (waiting, inFlight map[string][]stats.Call) {
	waiting, inFlight = make(map[string][]stats.Call), make(map[string][]stats.Call)
	for _, o := range s.cfg.Clients.InFlight() {
		if w, ok := o.(*waiter); ok {
			inFlight[w.route.Name] = append(inFlight[w.route.Name], w.stats)
		}
	}
	for l := range s.waitlists.all {
		l.addActive(waiting, inFlight)
	}
	return waiting, inFlight
}

// addActive adds the calls that wait for an attempt, and the web requests in flight, by route.
func (l *waitlist) addActive(waiting, inFlight map[string][]stats.Call) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, h := range l.histories {
		for e := h.waiters.Front(); e != nil; e = e.Next() {
			switch w := e.Value.(*waiter); {
			case w.awaitsAttempt() && !w.unclaimed:
				waiting[w.route.Name] = append(waiting[w.route.Name], w.stats)
			case w.client.Transfer.Web && !w.began.IsZero():
				inFlight[w.route.Name] = append(inFlight[w.route.Name], w.stats)
			}
		}
	}
}

// countCall adds the outcome of Do to the statistics of a call whose client has waited.
func (w *waiter) countCall(resp *relay.Response, err error) {
	w.list.mu.Lock()
	sentAt := cmp.Or(w.sentAt, time.Now())
	w.list.mu.Unlock()
	gotError := err != nil && !errors.Is(err, context.Canceled)
	gotErrorStatus := resp != nil && resp.Status >= http.StatusBadRequest
	w.stats.Finished(stats.Outcome{
		Waited:       max(sentAt.Sub(w.arrived), 0),
		Failed:       gotError || gotErrorStatus,
		GotRejection: w.gaveUp && resp != nil,
	})
}
