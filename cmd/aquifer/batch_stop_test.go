//go:build unix

package main

import (
	"fmt"
	"syscall"
	"testing"
)

func TestBatchKeepsItsResultsWhenTheAPIKeyChanges(t *testing.T) {
	w := newBatchWorld(t)
	routes := fmt.Sprintf("routes: {llm: {max_concurrent: 1, backends: [{url: %q, api_key_env: KEY}]}}", w.url)
	node := newRestartableNode(t, t.TempDir(), routes, "KEY=sk-secret")
	node.begin()
	flags := []string{"--server", node.url, "--route", "llm"}
	first := w.batch("hold hold hold", flags...)
	for range 2 {
		<-w.held
		w.proceed <- struct{}{}
	}
	<-w.held
	_ = first.Process.Signal(syscall.SIGINT)
	w.expectExit(first, 130, "")
	for range 3 {
		w.proceed <- struct{}{}
	}
	// Like another API key, a temporary node cannot see the first batch.
	w.expectExit(w.batch("hold hold hold"), 0, " from earlier runs")
}
