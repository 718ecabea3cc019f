package main

import (
	"bytes"
	"compress/gzip"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
)

const shortTrace = `{"timestamp": 5000, "input_length": 600, "output_length": 20, "hash_ids": [0, 1]}
{"timestamp": 7000, "input_length": 100, "output_length": 0, "hash_ids": [2]}
{"timestamp": 99000, "input_length": 100, "output_length": 5, "hash_ids": [3]}
`

func TestTraceIsReadPlainOrGzipped(t *testing.T) {
	var zipped bytes.Buffer
	z := gzip.NewWriter(&zipped)
	io.WriteString(z, shortTrace)
	z.Close()
	for _, file := range []io.Reader{strings.NewReader(shortTrace), &zipped} {
		got, err := readTrace(file, 2, 10*time.Second)
		if err != nil || len(got) != 2 || got[0][0].InputTokens != 600 || got[1][0].Pause != time.Second || got[1][0].OutputTokens != 1 {
			t.Errorf("got %+v, %v", got, err)
		}
	}
}

func TestBrokenTraceNamesItsRecord(t *testing.T) {
	for text, want := range map[string]string{"": "record 1", shortTrace + "{": "record 4", shortTrace + "{}": "record 4: input_length"} {
		if _, err := readTrace(strings.NewReader(text), 1, time.Hour); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestCacheCountsHitsAndIncompleteResponses(t *testing.T) {
	for _, options := range []cacheCmd{{}, {Unstreamed: true, Completions: true}} {
		engine := llmsim.NewEngine(llmsim.EngineOptions{Speed: 10})
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("X-Aqueduct-User-ID") == "light" {
				io.WriteString(w, `data: {"choices":[{"finish_reason":null}]}`+"\n\n")
				return
			}
			engine.ServeHTTP(w, r)
		}))
		t.Cleanup(server.Close)
		options.Speed, options.Users, options.MaxOutput = 10, 1, 2
		servers := []inferenceServer{{totals: func() (llmsim.Totals, error) { return engine.Totals(), nil }}}
		b := balancer{options: &options, url: server.URL, servers: servers, client: server.Client()}
		turn := llmsim.Turn{Blocks: []int{1, 2}, InputTokens: 1024, OutputTokens: 2}
		f, err := b.measure(t.Context(), []llmsim.Script{{turn, turn}}, []llmsim.Script{{turn}}, io.Discard)
		if err != nil || f.Calls != 3 || f.Failed != 1 || f.Cached < 0.49 || f.Cached > 0.5 || f.FirstP50 == 0 {
			t.Errorf("got %+v, %v", f, err)
		}
	}
}

func TestCacheFailsANodeThatSlowsItsRouter(t *testing.T) {
	for finished, fails := range map[float64]bool{104: false, 106: true} {
		r := cacheReport{Contenders: []cacheFigures{
			{Contender: nodeOnRouter, Calls: 1, Finished: finished},
			{Contender: dynamoRouter, Calls: 1, Finished: 100},
		}}
		if err := r.check(io.Discard); (err != nil) != fails {
			t.Errorf("%v s: got %v", finished, err)
		}
	}
}
