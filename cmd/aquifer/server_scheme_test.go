package main

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestPlainHTTPToATLSPortNamesTheScheme(t *testing.T) {
	server := httptest.NewTLSServer(http.NotFoundHandler())
	defer server.Close()
	got := invoke("", "status", "--server", "http://"+server.Listener.Addr().String())
	want := outcome{exitUsage, "", "aquifer: the node rejected the request: the port serves TLS, so the node's URL must start with https://\n"}
	if got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
