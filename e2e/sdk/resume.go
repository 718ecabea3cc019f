package main

import (
	"crypto/sha256"
	"crypto/sha3"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// A resumption describes how a workload interrupts its calls. The zero value does not.
type resumption struct {
	cut       bool          // the client's connections break; through a route, it uses our transport
	gzip      bool          // the provider compresses its responses
	cluster   bool          // the client calls a node that is not the owner
	resumeFor time.Duration // of the route
}

func (r resumption) resumes() bool { return r != resumption{} }

// resumptionWorkloads lists the workloads whose calls must each succeed with one execution.
func resumptionWorkloads(few bool) []workload {
	streams := group{calls: 200, requests: 10_000, distinct: true}
	if few {
		streams.calls = 8
	}
	var list []workload
	add := func(name string, l length, r resumption, timeout time.Duration, g group) {
		for _, c := range []client{openAIPython, openAIAsync, openAINode, openAIGo, anthropicPython, anthropicAsync, anthropicNode} {
			w := newWorkload(name, l, c, g)
			w.resumption, w.timeout = r, timeout
			list = append(list, w)
		}
	}
	add("resume-for", full, resumption{resumeFor: time.Minute}, 2*time.Second, group{calls: 1, latency: 5 * time.Second})
	// A timeout also replaces Python's 5 s for connecting, which a busy event loop exceeds.
	add("cuts", short, resumption{cut: true}, patience, streams)
	add("cuts-gzip", full, resumption{cut: true, gzip: true}, patience, streams)
	add("cuts-cluster", full, resumption{cut: true, cluster: true}, patience, streams)
	add("cuts-gzip-cluster", short, resumption{cut: true, gzip: true, cluster: true}, patience, streams)
	return list
}

// prompt returns the prompt of the group's nth call.
func (g group) prompt(n int) string {
	if g.distinct {
		return "Hello " + strconv.Itoa(n)
	}
	return "Hello"
}

// reply returns the text that the group's nth call must get.
func (g group) reply(n int) string {
	if g.distinct {
		return reply + strings.Join(words(g.prompt(n)), "")
	}
	return strings.Repeat(reply, max(g.pages, 1))
}

// words returns the continuation of the reply to a prompt. It has up to 128 KB, so about half of the responses are stored with
// their jobs and half in the spool file. A cut can split its two-byte characters.
func words(prompt string) []string {
	list, size := make([]string, 16), 16*int(sha256.Sum256([]byte(prompt))[0])
	for i := range list {
		list[i] = strings.ReplaceAll(fmt.Sprintf(" %x", sha3.SumSHAKE128(fmt.Append(nil, prompt, " ", i), size)), "0", "é")
	}
	return list
}

// resumptionFaults lists the ways in which the route lost or repeated a call.
func (c comparison) resumptionFaults(r resumption) []string {
	var faults []string
	if len(c.routed.errors) > 0 {
		faults = append(faults, fmt.Sprintf("all must succeed: %.200q", c.routed.errors[0]))
	}
	if c.routed.Executed != c.calls {
		faults = append(faults, "each call must run once")
	}
	if r.cut && c.routed.cuts == (cuts{}) {
		faults = append(faults, "no connection was cut")
	}
	return faults
}

const resumptionHead = `| Workload/client/response/key | Calls | Direct: cuts | OK | Executions | Route: cuts | OK | Executions | Verdict |
|---|--:|--:|--:|--:|--:|--:|--:|---|`

func (c comparison) resumptionRow(name string, faults []string) string {
	cells := func(o outcome) string {
		return fmt.Sprintf("%d + %d | %d | %d", o.cuts.head, o.cuts.body, o.successes, o.Executed)
	}
	return fmt.Sprintf("| %s | %d | %s | %s | %s |", name, c.calls, cells(c.direct), cells(c.routed), verdict(faults))
}
