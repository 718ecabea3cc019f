//go:build unix

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/batchrun"
)

func TestBatchStaysWithinItsTokenBudget(t *testing.T) {
	w := newBatchWorld(t)
	w.expectExit(w.batch(strings.Repeat("a ", 300), "--max-tokens", "60"), 1, "has used the 60 tokens")
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.prompts) != 20 {
		t.Errorf("paid for %d lines of 3 tokens", len(w.prompts))
	}
}

func TestBatchShowsItsFinishedLinesAfterCtrlC(t *testing.T) {
	w := newBatchWorld(t)
	cmd := w.batch("hold hold", "--max-concurrent", "1")
	w.await(w.held)
	w.proceed <- struct{}{}
	w.await(w.held)
	_ = cmd.Process.Signal(syscall.SIGINT)
	w.expectExit(cmd, 130, "out.partial.csv has the lines that have finished: 1")
	partial := filepath.Join(w.dir, "out.partial.csv")
	if text, _ := os.ReadFile(partial); strings.Count(string(text), "\nhold,HOLD,") != 1 {
		t.Errorf("got %s", text)
	}
	close(w.proceed)
	w.expectExit(w.batch("hold hold"), 0, "2 from earlier runs")
	if _, err := os.Stat(partial); err == nil {
		t.Error("the partial output is left")
	}
}

func TestBatchTakesItsAddressAndHeadersFromFlags(t *testing.T) {
	w := newBatchWorld(t)
	w.env = append(w.env, "OPENAI_BASE_URL=http://127.0.0.1:1/v1", "OPENAI_API_KEY=wrong")
	w.expectExit(w.batch("a b", "--base-url", w.url, "--header", "authorization: Bearer sk-secret", "--limit", "1"), 0, "1 more past --limit")
	w.expectOutput("A", "a")
}

func TestBatchFlagsBecomeFieldsOfTheRequest(t *testing.T) {
	for want, f := range map[string]promptFlags{
		"map[max_tokens:9 temperature:0.5 top_k:1]": {Model: "qwen3", MaxOutputTokens: 9, Temperature: ".5", Body: `{"top_k":1}`},
		"map[max_completion_tokens:9]":              {Model: "gpt-5", MaxOutputTokens: 9},
		"--body must not set max_tokens":            {Model: "gpt-5", MaxOutputTokens: 9, Body: `{"max_tokens":1}`},
		"--temperature must be a number":            {Temperature: "NaN"},
	} {
		if body, err := f.body("openai"); !strings.Contains(fmt.Sprintf("%s %v", body, err), want) {
			t.Errorf("got %s and %v, want %s", body, err, want)
		}
	}
}

func TestBatchWarnsOfFlagsThatMeanSomethingElse(t *testing.T) {
	for want, c := range map[string]batchCommand{
		"use --system-file":          {Rows: promptFlags{System: "prompt.txt"}},
		"budget of the whole run":    {MaxTokens: 500},
		"pays for 3 answers to each": {Rows: promptFlags{Body: `{"n":3}`}},
		"[]":                         {MaxTokens: 1e6, Rows: promptFlags{Prompt: "{name}.txt", System: "Be brief.", Body: `{"n":1}`}},
	} {
		body, _ := c.Rows.body("")
		if got := fmt.Sprint(c.warnings(batchrun.Prompt{Body: body})); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
