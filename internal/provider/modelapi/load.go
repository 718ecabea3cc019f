package modelapi

import (
	"bytes"
	"encoding/json/v2"
	"math"
	"regexp"
	"strconv"
)

// Load is what an inference server reports about the requests of all its clients.
type Load struct {
	// Counted is set if Running and Waiting are known.
	Counted bool
	// A request may be waiting for a slot, for memory, or only for the prompts ahead of it.
	Running, Waiting int
	// Slots is the most requests that the server can run, or 0 if that is unknown.
	Slots int
	// Progress is a counter of the server's work, which falls only at a restart. It is 0 if it is unknown.
	Progress int64
}

const llamaCppRunning = "llamacpp:requests_processing"

// The names of the gauges of running and of waiting requests, and of a counter.
var loadGauges = [...]struct{ running, waiting, progress string }{
	{"vllm:num_requests_running", "vllm:num_requests_waiting", "vllm:generation_tokens_total"},
	{"sglang:num_running_reqs", "sglang:num_queue_reqs", "sglang:generation_tokens_total"},
	{llamaCppRunning, "llamacpp:requests_deferred", "llamacpp:n_decode_total"},
}

// ReadLoad asks an inference server about its requests. get is as for ReadCache. llama.cpp states its slots even without metrics.
func ReadLoad(get func(path string) []byte) Load {
	metrics := get("/metrics")
	for _, gauges := range loadGauges {
		running, hasRunning := sumOfMetric(metrics, gauges.running, math.MaxUint16)
		waiting, hasWaiting := sumOfMetric(metrics, gauges.waiting, math.MaxUint16)
		if !hasRunning || !hasWaiting {
			continue
		}
		load := Load{Counted: true, Running: int(running), Waiting: int(waiting)}
		load.Progress, _ = sumOfMetric(metrics, gauges.progress, 1<<53)
		if gauges.running == llamaCppRunning && waiting > 0 {
			load.Slots = readSlots(get)
		}
		return load
	}
	return Load{Slots: readSlots(get)}
}

// readSlots returns llama.cpp's number of slots, or 0.
func readSlots(get func(path string) []byte) int {
	var props struct {
		Slots uint16 `json:"total_slots"`
	}
	if json.Unmarshal(get("/props"), &props) != nil {
		return 0
	}
	return int(props.Slots)
}

// partLabel matches the labels under which SGLang counts an engine's requests again: by priority, and for each GPU that shares in them.
var partLabel = regexp.MustCompile(`\b(?:priority|tp_rank|pp_rank|moe_ep_rank)="[^"]*",?`)

// sumOfMetric adds up a metric over a server's engines, without values above most. An engine's largest line is its total.
func sumOfMetric(metrics []byte, name string, most float64) (sum int64, found bool) {
	totals := map[string]int64{}
	for line := range bytes.Lines(metrics) {
		rest, ok := bytes.CutPrefix(line, []byte(name))
		if !ok || bytes.IndexAny(rest, "{ ") != 0 {
			continue
		}
		labelsEnd := bytes.LastIndexByte(rest, '}') + 1
		value, _, _ := bytes.Cut(bytes.TrimSpace(rest[labelsEnd:]), []byte(" ")) // a timestamp may follow
		if n, err := strconv.ParseFloat(string(value), 64); err == nil && n >= 0 && n <= most {
			engine := string(bytes.Trim(partLabel.ReplaceAll(rest[:labelsEnd], nil), "{,}"))
			totals[engine] = max(totals[engine], int64(n))
		}
	}
	for _, n := range totals {
		sum += n
	}
	return sum, len(totals) > 0
}
