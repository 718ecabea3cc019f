package main

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/client"
)

func TestProxyPrintsRequestsApartFromItsLog(t *testing.T) {
	var out, log strings.Builder
	logger := slog.New(requestPrinter{slog.NewTextHandler(&log, nil), &out})
	logger.Warn("other")
	logger.Info("request", "method", "GET", "path", "/a", "client", "::1", "status", 200, "request_bytes", 0, "response_bytes", 9,
		"duration_ms", 30, "wait_ms", 10, "backend_ms", 20, "backend", "b:80", "user_id", "ada")
	const want = " 200    30 ms  GET /a  queue 10 ms, backend 20 ms  ::1 (ada) -> b:80  in 0 B, out 9 B\n"
	if !strings.HasSuffix(out.String(), want) || !strings.HasSuffix(log.String(), "other\n") {
		t.Errorf("printed %q, and logged %q", &out, &log)
	}
}

func TestCallToAPoolShowsItsPath(t *testing.T) {
	if got := formatRequest(client.Job{Method: "GET", URL: "/cart", PoolID: "shop"}); got != "GET /cart at pool shop" {
		t.Error(got)
	}
}
