package modelapi

import (
	"bytes"
	"math"
	"regexp"
	"strconv"

	"github.com/go-json-experiment/json"
)

// Load is what an inference server reports about the requests of all its clients.
type Load struct {
	// Counted is set if Running and Waiting are known.
	Counted bool
	// A request may be waiting for a slot, for memory, or only for the prompts ahead of it.
	Running, Waiting int
	// Slots is the most requests that the server can run, or 0 if that is unknown.
	Slots int
}

const llamaCppRunning = "llamacpp:requests_processing"

// The names of the gauges of running and of waiting requests.
var loadGauges = [...]struct{ running, waiting string }{
	{"vllm:num_requests_running", "vllm:num_requests_waiting"},
	{"sglang:num_running_reqs", "sglang:num_queue_reqs"},
	{llamaCppRunning, "llamacpp:requests_deferred"},
}

// ReadLoad asks an inference server about its requests. get is as for ReadCache. llama.cpp states its slots even without metrics.
func ReadLoad(get func(path string) []byte) Load {
	metrics := get("/metrics")
	for _, gauges := range loadGauges {
		running, hasRunning := sumOfGauge(metrics, gauges.running)
		waiting, hasWaiting := sumOfGauge(metrics, gauges.waiting)
		if !hasRunning || !hasWaiting {
			continue
		}
		load := Load{Counted: true, Running: running, Waiting: waiting}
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

// sumOfGauge adds up a gauge over a server's engines. An engine's largest line is its total.
func sumOfGauge(metrics []byte, name string) (sum int, found bool) {
	totals := map[string]int{}
	for line := range bytes.Lines(metrics) {
		rest, ok := bytes.CutPrefix(line, []byte(name))
		if !ok || bytes.IndexAny(rest, "{ ") != 0 {
			continue
		}
		labelsEnd := bytes.LastIndexByte(rest, '}') + 1
		value, _, _ := bytes.Cut(bytes.TrimSpace(rest[labelsEnd:]), []byte(" ")) // a timestamp may follow
		if n, err := strconv.ParseFloat(string(value), 64); err == nil && n >= 0 && n <= math.MaxUint16 {
			engine := string(bytes.Trim(partLabel.ReplaceAll(rest[:labelsEnd], nil), "{,}"))
			totals[engine] = max(totals[engine], int(n))
		}
	}
	for _, n := range totals {
		sum += n
	}
	return sum, len(totals) > 0
}
