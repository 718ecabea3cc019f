//go:build linux && (fleets || lint)

package fleets

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
)

// examples is how many findings of one kind a run prints, unless it is verbose.
const examples = 3

// summary prints the reports of runs, and their totals.
type summary struct {
	out     io.Writer
	verbose bool

	mu         sync.Mutex // guards the fields below
	runs       int
	brokenRuns map[subject]int
	seeds      map[string][]uint64 // of the runs with a finding, by its title
	felt       map[eventKind]felt
}

func newSummary(out io.Writer, verbose bool) *summary {
	return &summary{
		out: out, verbose: verbose, brokenRuns: make(map[subject]int), seeds: make(map[string][]uint64), felt: make(map[eventKind]felt),
	}
}

func (f finding) title() string {
	if f.Excused {
		return fmt.Sprintf("excused %s/%s", f.Subject, f.Kind)
	}
	return fmt.Sprintf("broken %s/%s", f.Subject, f.Kind)
}

func (s *summary) add(of spec, r report) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.runs++
	fmt.Fprintln(s.out, of)
	byTitle := make(map[string][]finding)
	for _, f := range r.Findings {
		byTitle[f.title()] = append(byTitle[f.title()], f)
	}
	for _, title := range slices.Sorted(maps.Keys(byTitle)) {
		s.seeds[title] = append(s.seeds[title], of.Seed)
		s.printFindings(byTitle[title])
	}
	for _, about := range []subject{aboutJobs, aboutService, aboutSessions, aboutCommands} {
		if slices.ContainsFunc(r.broken(), func(f finding) bool { return f.Subject == about }) {
			s.brokenRuns[about]++
		}
	}
	for kind, f := range r.Felt {
		s.felt[kind] = s.felt[kind].plus(f)
	}
	if s.verbose {
		s.printFelt(r.Felt)
	}
}

// printFindings prints findings that have the same title.
func (s *summary) printFindings(all []finding) {
	if all[0].Excused && !s.verbose {
		return
	}
	fmt.Fprintf(s.out, "  %s: %d\n", all[0].title(), len(all))
	for i, f := range all {
		if i < examples || s.verbose {
			fmt.Fprintln(s.out, "   ", f.Evidence)
		}
	}
}

func (s *summary) printFelt(all map[eventKind]felt) {
	for _, kind := range feltKinds {
		if f := all[kind]; f.All > 0 {
			fmt.Fprintf(s.out, "  felt %-10s %5d of %6d (%4.1f %%), longest %.1f s\n", kind, f.Bad, f.All, 100*float64(f.Bad)/float64(f.All), f.Longest)
		}
	}
}

func (s *summary) printTotals() {
	fmt.Fprintln(s.out, "\nFirst tries at healthy nodes that failed or took over 2 s:")
	s.printFelt(s.felt)
	for _, title := range slices.Sorted(maps.Keys(s.seeds)) {
		seeds := slices.Compact(slices.Sorted(slices.Values(s.seeds[title])))
		fmt.Fprintf(s.out, "%-42s runs %3d, seeds %v\n", title, len(s.seeds[title]), seeds[:min(len(seeds), 12)])
	}
	fmt.Fprintf(s.out, "runs %d, with a broken promise about jobs %d, service %d, websockets %d, commands %d\n",
		s.runs, s.brokenRuns[aboutJobs], s.brokenRuns[aboutService], s.brokenRuns[aboutSessions], s.brokenRuns[aboutCommands])
}
