package main

import (
	"context"
	"errors"
	"net"
	"net/http"
	"syscall"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

// Between fork and exec, a subprocess holds copies of this process's file descriptors. A port that was just closed can therefore stay
// bound for a moment. These are the time limit and the interval for retrying a bind.
const (
	bindRetryFor   = 2 * time.Second
	bindRetryEvery = 5 * time.Millisecond
)

// retryBind calls open until it no longer fails with EADDRINUSE, for at most bindRetryFor.
func retryBind[T any](open func() (T, error)) (T, error) {
	for limit := time.Now().Add(bindRetryFor); ; {
		it, err := open()
		if !errors.Is(err, syscall.EADDRINUSE) || time.Now().After(limit) {
			return it, err
		}
		<-time.After(bindRetryEvery)
	}
}

// listen opens a TCP listener, retrying while the port is briefly in use.
func listen(addr string) (net.Listener, error) {
	return retryBind(func() (net.Listener, error) { return net.Listen("tcp", addr) })
}

// serve serves requests on ln until stop is called.
func serve(ln net.Listener, handler http.Handler) (stop func() error) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- harness.Serve(ctx, ln, handler) }()
	return func() error {
		cancel()
		return <-ended
	}
}
