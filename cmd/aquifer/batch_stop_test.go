//go:build unix

package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"syscall"
	"testing"
)

func TestBatchKeepsItsResultsWhenTheAPIKeyChanges(t *testing.T) {
	for name, server := range map[string]func(t *testing.T, node string) string{
		"batch is running":               func(_ *testing.T, node string) string { return node },
		"its creation has no answer yet": withholdCreation,
	} {
		t.Run(name, func(t *testing.T) {
			w := newBatchWorld(t)
			routes := fmt.Sprintf("routes: {llm: {max_concurrent: 1, backends: [{url: %q, api_key_env: KEY}]}}", w.url)
			node := newRestartableNode(t, t.TempDir(), routes, "KEY=sk-secret")
			node.begin()
			first := w.batch("hold hold hold", "--server", server(t, node.url), "--route", "llm")
			for range 2 {
				w.await(w.held)
				w.proceed <- struct{}{}
			}
			w.await(w.held)
			_ = first.Process.Signal(syscall.SIGINT)
			w.expectExit(first, 130, "")
			close(w.proceed)
			// Like another API key, a temporary node cannot see the first batch.
			w.expectExit(w.batch("hold hold hold"), 0, " from earlier runs")
		})
	}
}

// withholdCreation returns the URL of a proxy that passes on every response of the node, except that to the creation of a batch.
func withholdCreation(t *testing.T, node string) string {
	t.Helper()
	target, _ := url.Parse(node)
	proxy := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(target) }}
	proxy.ModifyResponse = func(resp *http.Response) error {
		if r := resp.Request; r.Method == http.MethodPost && strings.HasSuffix(r.URL.Path, "/batches") {
			<-r.Context().Done()
		}
		return nil
	}
	server := httptest.NewServer(proxy)
	t.Cleanup(server.Close)
	return server.URL
}
