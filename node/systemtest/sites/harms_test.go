package sites

import (
	"fmt"
	"math"
	"slices"
	"time"
)

// ampleBelow is the demand below which a service has room for all of it.
const ampleBelow = 0.8

// result is the outcome of playing a site once.
type result struct {
	tallies map[*group]*tally
	goodput float64
	crashes int64
}

// tally is the outcome of a group's tasks. A failed task counts with at least the group's patience.
type tally struct {
	served, prompt int
	times          []time.Duration
	delays         []time.Duration // the times beyond those on an idle service
}

func (t *tally) add(ok bool, took, idle time.Duration) {
	t.times = append(t.times, took)
	t.delays = append(t.delays, took-idle)
	if ok {
		t.served++
	}
	if ok && took <= time.Second+2*idle {
		t.prompt++
	}
}

func (t *tally) tasks() int              { return len(t.times) }
func (t *tally) share(count int) float64 { return float64(count) / float64(max(t.tasks(), 1)) }

func (t *tally) String() string {
	return fmt.Sprintf("tasks %4d served %.3f prompt %.3f p90 %5.2f delay_p90 %5.2f",
		t.tasks(), t.share(t.served), t.share(t.prompt), p90(t.times), p90(t.delays))
}

// p90 returns seconds.
func p90(times []time.Duration) float64 {
	if len(times) == 0 {
		return 0
	}
	return slices.Sorted(slices.Values(times))[len(times)*9/10].Seconds()
}

// comparison has the results of one site, directly and through a contender.
type comparison struct {
	*site
	direct, contender result
}

// Demand and goodput are judged in hundredths, as they are printed.
func hundredths(x float64) float64 { return math.Round(100 * x) }

func (c comparison) isOverloaded() bool { return hundredths(c.demand()) > 100 }

// harms describes each way in which the contender is worse. The package comment defines them.
func (c comparison) harms() (harms []string) {
	reason := "light"
	hasRoom := hundredths(c.demand()) < 100*ampleBelow
	if hasRoom {
		reason = "room"
	}
	for _, g := range c.groups {
		if harm := c.harmTo(g); harm != "" && (hasRoom || c.isLight(g)) {
			harms = append(harms, reason+":"+harm)
		}
	}
	if hundredths(c.direct.goodput)-hundredths(c.contender.goodput) > 10 {
		harms = append(harms, fmt.Sprintf("goodput %.2f>%.2f", c.direct.goodput, c.contender.goodput))
	}
	if c.contender.crashes > c.direct.crashes {
		harms = append(harms, fmt.Sprintf("crashes %d>%d", c.direct.crashes, c.contender.crashes))
	}
	return harms
}

// harmTo returns "" if the group is no worse off.
func (c comparison) harmTo(g *group) string {
	before, after := c.direct.tallies[g], c.contender.tallies[g]
	lost := before.share(before.served) - after.share(after.served)
	if lost > 0.05 && math.Round(lost*float64(after.tasks())) >= 3 {
		return fmt.Sprintf("fails %s %.2f>%.2f", g, before.share(before.served), after.share(after.served))
	}
	slack := 0.2
	if g.is(polls) {
		slack = 1
	}
	slower := p90(after.times) > 1.5*p90(before.times)+slack
	delayed := p90(after.delays) > p90(before.delays)+slack // otherwise one expensive page could decide
	if slower && delayed && min(before.tasks(), after.tasks()) >= 20 {
		return fmt.Sprintf("slow %s %.2f>%.2f", g, p90(before.times), p90(after.times))
	}
	return ""
}

// promptShare returns the contender's share of prompt tasks among those of light groups other than polls. It reports whether there are any.
func (c comparison) promptShare() (float64, bool) {
	var prompt, tasks int
	for g, t := range c.contender.tallies {
		if c.isLight(g) && !g.is(polls) {
			prompt += t.prompt
			tasks += t.tasks()
		}
	}
	return float64(prompt) / float64(max(tasks, 1)), tasks > 0
}

// details returns several lines about the site, its URLs and its groups.
func (c comparison) details() string {
	text := fmt.Appendf(nil, "site: %s\n", c.site)
	for _, t := range c.templates {
		text = fmt.Appendf(text, "url: %s, %.3f s of %s\n", t.pattern, t.cost, t.resource)
	}
	for _, g := range c.groups {
		text = fmt.Appendf(text, "group %s light %t users %.0f\n", g, c.isLight(g), g.users())
		text = fmt.Appendf(text, "  direct    %s\n  contender %s\n", c.direct.tallies[g], c.contender.tallies[g])
	}
	text = fmt.Appendf(text, "direct    goodput %.2f crashes %d\n", c.direct.goodput, c.direct.crashes)
	text = fmt.Appendf(text, "contender goodput %.2f crashes %d\n", c.contender.goodput, c.contender.crashes)
	return string(text)
}
