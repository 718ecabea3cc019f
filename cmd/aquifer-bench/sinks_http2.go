package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"sync/atomic"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
	"github.com/aquifer-fleet/aquifer/node/l8"
)

// serveHTTP2 is a sink on net/http's server. It also responds to HTTP/1.1, so that the run does not stall, but then returns an error
// when ctx ends.
func serveHTTP2(ctx context.Context, ln net.Listener, saw func(*message)) error {
	var http1 atomic.Int64
	err := harness.Serve(ctx, ln, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor != 2 {
			http1.Add(1)
		}
		body, err := io.ReadAll(r.Body)
		if err != nil {
			return // the dispatcher has left; a request that it does not retry shows up as a lost job
		}
		if r.URL.Path != l8.MetadataPath {
			saw(messageOf(r, body))
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, okBody)
	}))
	if err != nil {
		return err
	}
	if n := http1.Load(); n > 0 {
		return fmt.Errorf("%d requests did not use HTTP/2", n)
	}
	return nil
}

func messageOf(r *http.Request, body []byte) *message {
	attempt, _ := strconv.ParseUint(r.Header.Get("X-Aqueduct-Attempt"), 10, 16) // 0 if the dispatcher does not number its attempts
	return &message{
		start: []byte(r.Method + " " + r.URL.Path), body: body,
		job: idTail([]byte(r.Header.Get("X-Aqueduct-Job-Id"))), attempt: uint16(attempt),
	}
}
