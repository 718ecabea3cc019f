package demo

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// fleetView is the fleet at one instant.
type fleetView struct {
	elapsed        time.Duration
	console, event string
	fault          string
	regions        []string // a row for each
	kinds          []kind
	crossed, gaps  int64
}

// A kind is one of the three kinds of traffic.
type kind struct {
	name string
	counts
}

func (f *fleet) view() fleetView {
	t := f.traffic
	v := fleetView{
		elapsed: time.Since(f.began), console: f.console, event: f.event, gaps: t.gaps.Load(),
		kinds: []kind{{"route calls", t.calls.snapshot()}, {"jobs", t.jobs.snapshot()}, {"WebSocket messages", t.messages.snapshot()}},
	}
	v.fault, _ = f.fault.Load().(string)
	for _, r := range f.regions {
		v.regions = append(v.regions, f.row(r))
		for name, count := range r.servedIn {
			if name != r.name {
				v.crossed += count.Load()
			}
		}
	}
	return v
}

// row renders a region, with its key and those of its backend and its nodes.
func (f *fleet) row(r *region) string {
	backend := "up"
	if r.failed.Load() {
		backend = "FAILED"
	}
	var row strings.Builder
	fmt.Fprintf(&row, "  [%c] %s  [%c] %-6s", f.regionKey(r), r.name, r.name[0], backend)
	for _, p := range r.nodes {
		state := [...]string{killed: "KILLED", starting: "starts", running: "up"}[p.state.Load()]
		fmt.Fprintf(&row, "  [%d] %s %-6s", 1+slices.Index(f.nodes, p), p.spec.ID, state)
	}
	for _, other := range f.regions {
		fmt.Fprintf(&row, "%7d", r.servedIn[other.name].Load())
	}
	return row.String()
}

func (v fleetView) open() (open int) {
	for _, k := range v.kinds {
		open += k.open()
	}
	return open
}

func (v fleetView) frame() []string {
	return slices.Concat(
		[]string{
			"The console is at " + v.console,
			"",
			fmt.Sprintf("%78s", "calls served in"),
			fmt.Sprintf("  %-9s%-12s%-34s%7s%7s%7s", "region", "backend", "nodes", "ams", "iad", "ord"),
		},
		v.regions, []string{""}, v.table("open"),
		[]string{
			"",
			fmt.Sprintf("  %3.0f s  %s", v.elapsed.Seconds(), v.event),
			"  " + v.fault,
			"",
			"Press a key in [brackets] to fail or heal that part, and q to end.",
		})
}

// table renders the counts. openLabel says what became of the work that has not ended.
func (v fleetView) table(openLabel string) []string {
	const row = "  %-18s%8v%8v%8v%8v%9v%11v"
	lines := []string{fmt.Sprintf(row, "", "sent", "done", "failed", openLabel, "retried", "ran twice")}
	for _, k := range v.kinds {
		lines = append(lines, fmt.Sprintf(row, k.name, k.sent, k.done, total(k.failures), k.open(), total(k.retries), total(k.repeats)))
	}
	return lines
}

func (v fleetView) line() string {
	var line strings.Builder
	fmt.Fprintf(&line, "%3.0fs", v.elapsed.Seconds())
	for _, k := range v.kinds {
		fmt.Fprintf(&line, "  %s %d/%d", k.name, k.done, k.sent)
	}
	return strings.TrimRight(fmt.Sprintf("%s  crossed %d  %s", line.String(), v.crossed, cmp.Or(v.event, v.fault)), " ")
}

// report returns the closing text. Work that is still open is lost only if the fleet has had time to settle.
func (v fleetView) report(settled bool) string {
	openLabel, verdict := "open", "The demo was interrupted, so the open work had no time to finish."
	if settled {
		openLabel, verdict = "lost", fmt.Sprintf("Lost work had no result %v after the fleet had healed.", settleTimeout)
	}
	lines := slices.Concat([]string{"", "What the clients and the backends saw:", ""}, v.table(openLabel), []string{""})
	lines = append(lines, fmt.Sprintf("Calls that another region served: %d.", v.crossed))
	failed := 0
	for _, k := range v.kinds {
		failed += total(k.failures)
		lines = slices.Concat(lines, k.causes("failed", k.failures), k.causes("needed a retry", k.retries), k.causes("ran twice", k.repeats))
	}
	switch {
	case v.open() > 0:
		lines = append(lines, verdict)
	case failed == 0:
		lines = append(lines, "Nothing failed, and nothing was lost.")
	}
	if v.gaps > 0 {
		lines = append(lines, fmt.Sprintf("Replay gaps of WebSocket sessions: %d. Without Valkey, a transcript stays on its node.", v.gaps))
	}
	return strings.Join(lines, "\n") + "\n\nTo build a fleet, see docs/operate/regions.md.\n"
}

// causes returns a sentence for each cause of an outcome.
func (k kind) causes(outcome string, byCause map[string]int) (lines []string) {
	for _, cause := range slices.Sorted(maps.Keys(byCause)) {
		lines = append(lines, fmt.Sprintf("%d of the %s %s, because %s.", byCause[cause], k.name, outcome, cause))
	}
	return lines
}
