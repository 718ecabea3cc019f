package main

import (
	"bufio"
	"context"
	"strconv"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

// goroutines returns the dispatcher's goroutine count, or 0 if it reports none.
func (d *dispatcher) goroutines(ctx context.Context) int {
	if resp, err := harness.Get(ctx, "http://"+d.Addr+"/metrics"); err == nil {
		if n, ok := gauge(string(resp.Body), "go_goroutines"); ok {
			return int(n)
		}
	}
	if d.debug == "" {
		return 0
	}
	resp, err := harness.Get(ctx, "http://"+d.debug+"/debug/pprof/goroutine?debug=1")
	if err != nil {
		return 0
	}
	first, _, _ := strings.Cut(string(resp.Body), "\n")
	n, err := strconv.Atoi(strings.TrimPrefix(first, "goroutine profile: total "))
	if err != nil {
		return 0
	}
	return n
}

// gauge reads one sample without labels from the Prometheus text format.
func gauge(text, name string) (float64, bool) {
	lines := bufio.NewScanner(strings.NewReader(text))
	for lines.Scan() {
		if value, found := strings.CutPrefix(lines.Text(), name+" "); found {
			n, err := strconv.ParseFloat(value, 64)
			return n, err == nil
		}
	}
	return 0, false
}
