package runner

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/display"
	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/node/client"
)

const noCallsAdvice = "if the program calls a model, its SDK ignores the base URL variables or has its own address; try aquifer run --intercept"

// maxSideFailures limits the lines that name a failed request.
const maxSideFailures = 5

func (r report) done() int64 { return r.Calls - r.HangUps + r.Replayed }

// status returns the status line, which is empty unless calls wait.
func (r report) status() string {
	if r.Waiting == 0 {
		return ""
	}
	text := fmt.Sprintf("aquifer: %d waiting, %d in flight, %d done", r.Waiting, r.InFlight, r.done())
	if r.GaveUp > 0 {
		text += fmt.Sprintf(", %d given up", r.GaveUp)
	}
	if pace := formatPace(r.Bottleneck); pace != "" {
		text += "; " + display.Text(pace)
	}
	if r.Throttled > 0 {
		text += fmt.Sprint("; 429s absorbed: ", r.Throttled)
	}
	return text
}

// summary returns the lines that follow the command's output.
func (r report) summary() []string {
	parts := []string{count(r.done(), "call")}
	if r.Replayed > 0 {
		parts = append(parts, fmt.Sprint(r.Replayed, " replayed"))
	}
	if r.Failed > 0 {
		parts = append(parts, fmt.Sprint(r.Failed, " failed"))
	}
	if r.HangUps > 0 {
		parts = append(parts, count(r.HangUps, "hang-up"))
	}
	if r.Calls > 0 {
		mean := time.Duration(r.WaitMS/r.Calls) * time.Millisecond
		parts = append(parts, fmt.Sprintf("waited %v on average", mean.Round(100*time.Millisecond)), fmt.Sprint("429s absorbed: ", r.Throttled))
	}
	lines := []string{strings.Join(parts, ", ")}
	for _, model := range slices.Sorted(maps.Keys(r.Tokens)) {
		lines = append(lines, display.Text(model)+": "+r.Tokens[model].String())
	}
	for _, request := range slices.Sorted(maps.Keys(r.SideFailures)) {
		lines = append(lines, fmt.Sprintf("%d failed outside model calls: %s", r.SideFailures[request], display.Text(request)))
	}
	if r.Finishing > 0 {
		lines = append(lines, "keeping the responses of "+count(int64(r.Finishing), "call")+" in flight for the next run")
	}
	if r.Descendant != 0 {
		lines = append(lines, fmt.Sprintf("the node stays until the command's background processes exit, such as PID %d", r.Descendant))
	}
	return lines
}

// addTokens adds the usage of a row of the node's statistics.
func (r *report) addTokens(k client.RouteKey) {
	isModel := k.InputTokens+k.CacheReadTokens+k.OutputTokens > 0 || k.WithoutUsage > 0 && !strings.HasPrefix(k.Model, "/")
	if t := r.Tokens[k.Model]; isModel {
		r.Tokens[k.Model] = tokens{
			Input: t.Input + k.InputTokens, CacheRead: t.CacheRead + k.CacheReadTokens, Output: t.Output + k.OutputTokens,
			Unreported: t.Unreported + k.WithoutUsage,
		}
	}
}

func (t tokens) String() string {
	if t.Input+t.CacheRead+t.Output == 0 {
		return "tokens unknown, because " + count(t.Unreported, "response") + " reported no usage"
	}
	text := fmt.Sprintf("%d input and %d output tokens", t.Input+t.CacheRead, t.Output)
	if t.CacheRead > 0 {
		text += fmt.Sprintf("; %d of the input came from the cache", t.CacheRead)
	}
	if t.Unreported > 0 {
		text += "; " + count(t.Unreported, "more response") + " reported no usage"
	}
	return text
}

// noteFailure records a request that has got an error status, unless it runs a model. Tools send such side requests to list models
// or to report events, and often ignore the outcome.
func (s *session) noteFailure(r *http.Request, status int) {
	_, path := cutRoute(r.URL.EscapedPath())
	if llm.RunsModel(r.Method, path, func() bool { return true }) {
		return
	}
	request := fmt.Sprintf("%s %.100s (%d)", r.Method, cmp.Or(path, "/"), status)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.sideFailures == nil {
		s.sideFailures = make(map[string]int64)
	}
	if s.sideFailures[request] > 0 || len(s.sideFailures) < maxSideFailures {
		s.sideFailures[request]++
	}
}

// warnings returns the ways in which the run may have changed the program's result or cost.
func (r report) warnings(unusualAddress error, interrupted bool) (lines []string) {
	if r.GaveUp > 0 && !interrupted {
		patience := (time.Duration(r.PatienceMS) * time.Millisecond).Round(100 * time.Millisecond)
		lines = append(lines, fmt.Sprintf("the program gave up on %s still waiting in the queue, after up to %v, so its results may be incomplete. "+
			"Waiting counts against its timeouts and time limits: raise them, or let it make fewer calls at once", count(r.GaveUp, "call"), patience))
	}
	if r.OverLimit > 0 {
		lines = append(lines, "the run reached --max-tokens, which rejected "+count(r.OverLimit, "call"))
	}
	if r.CachesByURL && r.Calls > 0 && unusualAddress != nil {
		lines = append(lines, fmt.Sprintf("the program's cache may have missed, because this run had other base URLs than usual: %v", unusualAddress))
	}
	return lines
}

func count(n int64, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
