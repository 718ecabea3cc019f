package demo

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/cmd/internal/overload"
)

const overloadIntro = `A simulated service has %d workers. A heavy user sends %d times the work that
it can do, while a light user loads pages. Both give up on a request after %.0f s.
For %.0f s, one copy of the service gets this directly, and one through Aquifer.

`

const overloadOutro = `
Useful work is the share of the service's capacity whose results reach a user.
On its own, the service falls behind, and then works for clients that have left.
Aquifer adds no capacity, so the heavy user's excess still fails.

Try next:
  aquifer proxy HOST:PORT...    protect your own servers, at localhost:8088
  aquifer demo --console        model servers and durable jobs, in a browser
  aquifer demo --fleet          three regions, whose nodes and backends you fail
`

// overloadView is what the users of both services got in the last period.
type overloadView struct {
	elapsed, period time.Duration
	direct, viaNode overload.Figures
}

func (v overloadView) frame() []string {
	row := func(label, direct, viaNode string) string {
		return fmt.Sprintf("  %-34s %-18s %s", label, direct, viaNode)
	}
	return []string{
		row(fmt.Sprintf("From %.0f to %.0f s", (v.elapsed-v.period).Seconds(), v.elapsed.Seconds()), "Directly", "Through Aquifer"),
		row("Useful work", usefulBar(v.direct), usefulBar(v.viaNode)),
		row("Light user's wait, 90th percentile", pageWait(v.direct), pageWait(v.viaNode)),
		row("Light user's requests served", served(v.direct.Pages), served(v.viaNode.Pages)),
		row("Heavy user's requests served", served(v.direct.Reports), served(v.viaNode.Reports)),
	}
}

func (v overloadView) line() string {
	return fmt.Sprintf("%2.0f s  useful work, light user's wait:  directly %3.0f %%, %-8s  through Aquifer %3.0f %%, %s",
		v.elapsed.Seconds(), 100*v.direct.Useful, pageWait(v.direct), 100*v.viaNode.Useful, pageWait(v.viaNode))
}

func usefulBar(f overload.Figures) string {
	const width = 10
	full := int(math.Round(f.Useful * width))
	return fmt.Sprintf("%s%s %3.0f %%", strings.Repeat("█", full), strings.Repeat("░", width-full), 100*f.Useful)
}

func pageWait(f overload.Figures) string {
	switch {
	case f.Pages.Ended == 0:
		return "-"
	case f.PageWait >= overload.Patience:
		return "gives up"
	}
	return fmt.Sprintf("%.2f s", f.PageWait.Seconds())
}

func served(c overload.Count) string { return fmt.Sprintf("%d of %d", c.Served, c.Ended) }
