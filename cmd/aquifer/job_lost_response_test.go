package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/client"
)

func TestLostResponseOfAChangeIsAnUnknownOutcome(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	node, err := client.New(server.URL, server.Client().Transport)
	if err != nil {
		t.Fatal(err)
	}
	cancelAll := func() error {
		ids := node.CancelMatching(t.Context(), client.Query{All: true})
		return printAll(io.Discard, "job", "cancelled", ids, printJobID(io.Discard, false))
	}
	if err := cancelAll(); err == nil || !strings.Contains(err.Error(), "The outcome is unknown") {
		t.Errorf("after a lost response, got %v", err)
	}
	server.Close()
	if err := cancelAll(); err == nil || strings.Contains(err.Error(), "unknown") {
		t.Errorf("without a connection, got %v", err)
	}
}
