package sites

import (
	"fmt"
	"testing"
)

// modelComparison has the results of one workload, directly and through a contender.
type modelComparison struct {
	*workload
	direct, contender modelResult
}

func (w *workload) compare(t *testing.T, seed uint64, with contender) modelComparison {
	return modelComparison{w, w.play(t, seed, direct), w.play(t, seed, with)}
}

// hasRoom reports whether the server has a slot for every direct call, and its cache room for every conversation.
func (c modelComparison) hasRoom() bool {
	var tokens int
	for _, g := range c.groups {
		tokens += g.clients * (g.prompt + g.calls*g.growth + g.output)
	}
	return c.direct.peak <= c.server.slots && tokens <= c.server.cache
}

// allowed returns the longest time that is no harm, in seconds.
func allowed(direct float64) float64 { return 1.25*direct + 2 }

// harms describes each way in which the contender is worse. The package comment defines them.
func (c modelComparison) harms() (harms []string) {
	reason := "light"
	if c.hasRoom() {
		reason = "room"
	}
	for _, g := range c.groups {
		before, after := c.direct.tallies[g], c.contender.tallies[g]
		switch {
		case !c.hasRoom() && !g.isLight():
			if was, is := before.goodput(), after.goodput(); is < 0.9*was {
				harms = append(harms, fmt.Sprintf("goodput %s %.0f>%.0f", g.kind, was, is))
			}
		case after.failed > before.failed:
			harms = append(harms, fmt.Sprintf("%s:fails %s %d>%d", reason, g.kind, before.failed, after.failed))
		case p90(after.times) > allowed(p90(before.times)):
			harms = append(harms, fmt.Sprintf("%s:slow %s %.1f>%.1f", reason, g.kind, p90(before.times), p90(after.times)))
		}
	}
	return harms
}

// goodput returns the tokens delivered in a second. It adds 20 s to the time, so that a loss of 2 s is no harm.
func (t *modelTally) goodput() float64 { return float64(t.tokens) / (t.lasted.Seconds() + 20) }

func (t *modelTally) String() string {
	return fmt.Sprintf("failed %3d p90 %6.1f lasted %6.1f", t.failed, p90(t.times), t.lasted.Seconds())
}

func (c modelComparison) details() string {
	text := fmt.Appendf(nil, "server: %s, room %t, most calls %d directly and %d through the contender\n",
		c.server, c.hasRoom(), c.direct.peak, c.contender.peak)
	text = fmt.Appendf(text, "prompt tokens %d, cached %d directly and %d through the contender, which has counted %d with the output\n",
		c.contender.server.PromptTokens, c.direct.server.CachedTokens, c.contender.server.CachedTokens, c.contender.counted)
	for _, g := range c.groups {
		text = fmt.Appendf(text, "group %s\n  direct    %s\n  contender %s\n", g, c.direct.tallies[g], c.contender.tallies[g])
	}
	return string(text)
}
