package main

import (
	"bufio"
	"cmp"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
)

const workloadAgents = "agents"

func (c *cacheCmd) workload(g *llmsim.Generator) ([]llmsim.Script, error) {
	switch c.Workload {
	case workloadAgents:
		agents := int(cmp.Or(c.Load, 80))
		if c.Recording != "" {
			return recordedAgents(g, c.Recording, agents)
		}
		return g.Agents(agents), nil
	case "documents":
		return g.Documents(cmp.Or(c.Load, 5), c.Span), nil
	}
	file, err := os.Open(c.Workload)
	if err != nil {
		return nil, fmt.Errorf("--workload must be agents, documents or a trace: %w", err)
	}
	defer file.Close()
	scripts, err := readTrace(file, cmp.Or(c.Load, 1), c.Span)
	if err != nil {
		return nil, fmt.Errorf("trace %s: %w", c.Workload, err)
	}
	return scripts, nil
}

// traceRecord is a line of a trace in the format of Mooncake (FAST '25). The records are in the order of their arrival.
type traceRecord struct {
	Millis float64 `json:"timestamp"`
	Input  int     `json:"input_length"`
	Output int     `json:"output_length"`
	Blocks []int   `json:"hash_ids"`
}

// readTrace returns a client for each call that arrives within span, if the trace plays speedup times as fast as it was recorded.
func readTrace(file io.Reader, speedup float64, span time.Duration) (scripts []llmsim.Script, err error) {
	buffered := bufio.NewReader(file)
	file = buffered
	if magic, _ := buffered.Peek(2); string(magic) == "\x1f\x8b" { // the decoder repeats a read error
		if file, err = gzip.NewReader(buffered); err != nil {
			return nil, err
		}
	}
	var start float64
	for decoder := json.NewDecoder(file); ; {
		var r traceRecord
		err := decoder.Decode(&r)
		if errors.Is(err, io.EOF) && len(scripts) > 0 {
			return scripts, nil
		}
		if err == nil && (r.Input < 1 || len(r.Blocks) == 0) {
			err = fmt.Errorf("input_length must be positive and hash_ids not empty, got %d and %v", r.Input, r.Blocks)
		}
		if err != nil {
			return nil, fmt.Errorf("record %d: %w", len(scripts)+1, err)
		}
		if len(scripts) == 0 {
			start = r.Millis
		}
		at := time.Duration((r.Millis - start) / speedup * float64(time.Millisecond))
		if at > span {
			return scripts, nil
		}
		// A trace has no roles. The first of several blocks is taken for the system message.
		scripts = append(scripts, llmsim.Script{{
			Pause: at, Blocks: r.Blocks, SystemBlocks: min(1, len(r.Blocks)-1), InputTokens: r.Input, OutputTokens: max(1, r.Output),
		}})
	}
}
