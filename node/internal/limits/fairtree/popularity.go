package fairtree

import "math"

const (
	// A URL's count of responses fades to about a third within popularityWindow responses of its target.
	popularityWindow = 4096
	// Each level of popularity needs levelFactor times the count of the previous one.
	popularityLevels, levelFactor = 5, 4
)

// popularity counts the recent responses for each URL. Visitors ask for the pages that many others ask for. A crawler spreads its requests
// over the whole site, so its URLs stay at a lower level even when it starts again.
type popularity struct {
	counts recent[usage]
	now    float64 // in units of popularityWindow
}

func (p *popularity) served(url uint64) {
	count, _ := p.counts.get(url)
	p.now += 1.0 / popularityWindow
	count.add(1, p.now)
	p.counts.put(url, count)
}

// level returns a number below popularityLevels. It is 0 for a URL without a response.
func (p *popularity) level(url uint64) int {
	count, ok := p.counts.get(url)
	if !ok {
		return 0
	}
	return min(1+int(math.Log(max(count.value(p.now), 1))/math.Log(levelFactor)), popularityLevels-1)
}
