package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
)

type cacheReport struct {
	RealServers bool           `json:"real_servers,omitempty"`
	Machine     machine        `json:"machine"`
	Contenders  []cacheFigures `json:"contenders"` // the node is the first
}

// cacheFigures describe one balancer. Times are simulated seconds, and leave out failed calls. Only the counts include the chat.
type cacheFigures struct {
	Contender  string  `json:"contender"`
	Calls      int     `json:"calls"`
	Failed     int     `json:"failed"`
	FirstError string  `json:"first_error,omitempty"`
	Cached     float64 `json:"cached"`  // the share of prompt tokens that the servers found in their caches
	Busiest    float64 `json:"busiest"` // the largest share of calls that one server completed
	FirstP50   float64 `json:"first_token_p50"`
	FirstP90   float64 `json:"first_token_p90"`
	FirstP99   float64 `json:"first_token_p99"`
	FirstMax   float64 `json:"first_token_max"`
	ChatP90    float64 `json:"chat_first_token_p90"`
	Mean       float64 `json:"mean_latency"`
	Finished   float64 `json:"time_to_finish"`
}

func cacheFiguresOf(calls, chats []callResult, servers []inferenceServer) (f cacheFigures, _ error) {
	firsts, mean := f.count(calls)
	chatFirsts, _ := f.count(chats)
	f.Mean, f.ChatP90 = mean, percentile(chatFirsts, 90)
	f.FirstP50, f.FirstP90 = percentile(firsts, 50), percentile(firsts, 90)
	f.FirstP99, f.FirstMax = percentile(firsts, 99), percentile(firsts, 100)
	var completed, most, prompt, cached int
	for _, server := range servers {
		t, err := server.totals()
		if err != nil {
			return f, err
		}
		completed, most = completed+t.Calls, max(most, t.Calls)
		prompt, cached = prompt+t.PromptTokens, cached+t.CachedTokens
	}
	f.Cached, f.Busiest = float64(cached)/float64(max(prompt, 1)), float64(most)/float64(max(completed, 1))
	return f, nil
}

// count adds calls to the counts. It returns the sorted first-token times and the mean latency of those that succeeded.
func (f *cacheFigures) count(calls []callResult) (firsts []float64, mean float64) {
	var sum float64
	for _, call := range calls {
		f.Calls++
		if call.err != nil {
			f.Failed++
			f.FirstError = cmp.Or(f.FirstError, call.err.Error())
			continue
		}
		firsts, sum = append(firsts, call.firstToken), sum+call.latency
	}
	slices.Sort(firsts)
	return firsts, sum / float64(max(len(firsts), 1))
}

// percentile returns the nearest rank in sorted, or 0 if it is empty.
func percentile(sorted []float64, percent int) float64 {
	if len(sorted) == 0 {
		return 0
	}
	return sorted[(len(sorted)*percent+99)/100-1]
}

func (r cacheReport) write(w io.Writer) error {
	figures := table{head: []string{
		"contender", "calls", "failed", "cached", "busiest",
		"first p50", "first p90", "first p99", "first max", "chat p90", "mean latency", "time to finish",
	}}
	ratios := table{head: []string{"node to", "first p90", "mean latency", "time to finish"}}
	failures := table{head: []string{"contender", "a failed call"}}
	node := r.Contenders[0]
	for i, f := range r.Contenders {
		figures.add(append(
			[]string{f.Contender, fmt.Sprint(f.Calls), fmt.Sprint(f.Failed)},
			decimals(f.Cached, f.Busiest, f.FirstP50, f.FirstP90, f.FirstP99, f.FirstMax, f.ChatP90, f.Mean, f.Finished)...,
		)...)
		if i > 0 {
			cells := decimals(node.FirstP90/f.FirstP90, node.Mean/f.Mean, node.Finished/f.Finished)
			ratios.add(append([]string{f.Contender}, cells...)...)
		}
		if f.Failed > 0 {
			failures.add(f.Contender, f.FirstError)
		}
	}
	fmt.Fprintln(w, r.Machine)
	if !r.RealServers {
		fmt.Fprintln(w, "The servers are simulated, and times are simulated seconds.")
	}
	return writeTables(w, figures, ratios, failures)
}

// check compares the time of each variant of the node with that of its baseline, if both have run.
func (r cacheReport) check(w io.Writer) (err error) {
	figures := make(map[string]cacheFigures)
	for _, f := range r.Contenders {
		figures[f.Contender] = f
	}
	for _, bound := range []struct {
		variant, baseline string
		most              float64
	}{{nodeNoUsage, contenderNode, 1.1}, {nodeOnRouter, dynamoRouter, 1.05}} {
		variant, baseline := figures[bound.variant], figures[bound.baseline]
		if variant.Calls == 0 || baseline.Calls == 0 {
			continue
		}
		ratio := variant.Finished / baseline.Finished
		fmt.Fprintf(w, "%s took %.2f of the time of %s\n", bound.variant, ratio, bound.baseline)
		if ratio > bound.most || variant.Failed > 0 {
			err = errors.Join(err, fmt.Errorf("%s must serve every call within %v of the time of %s", bound.variant, bound.most, bound.baseline))
		}
	}
	return err
}

func decimals(values ...float64) (cells []string) {
	for _, v := range values {
		cells = append(cells, fmt.Sprintf("%.2f", v))
	}
	return cells
}
