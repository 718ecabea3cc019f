package egress

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// eachProtocol runs a test in virtual time against an HTTPS host of each protocol. The client calls beforeDial before each dial.
func eachProtocol(t *testing.T, beforeDial func(ctx context.Context, n int32) error, test func(t *testing.T, c *Client, url string)) {
	for name, onlyHTTP1 := range map[string]bool{"HTTP/1.1": true, "HTTP/2": false} {
		t.Run(name, func(t *testing.T) {
			serverTLS, clientTLS := certificate(t, "either.test")
			synctest.Test(t, func(t *testing.T) {
				host := newMemHost()
				host.onlyHTTP1 = onlyHTTP1
				defer host.serve(respondWith("ok"), serverTLS)()
				var dials atomic.Int32
				test(t, client(t, Config{TLS: clientTLS, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
					if err := beforeDial(ctx, dials.Add(1)); err != nil {
						return nil, err
					}
					return host.dial(ctx)
				}}), "https://either.test/")
			})
		})
	}
}

func TestBurstSharesTheOnlyConnectionThatAHostAccepts(t *testing.T) {
	acceptOne := func(ctx context.Context, n int32) error {
		if n == 1 {
			time.Sleep(time.Second) // all requests are waiting by then
			return nil
		}
		<-ctx.Done()
		return ctx.Err()
	}
	eachProtocol(t, acceptOne, func(t *testing.T, c *Client, url string) {
		var burst sync.WaitGroup
		for range 20 {
			burst.Go(func() {
				if _, err := attemptWithin(t, c, 2*time.Second, url); err != nil {
					t.Error(err)
				}
			})
		}
		burst.Wait()
	})
}

func TestDialThatOutlastsItsRequestServesTheNextRequest(t *testing.T) {
	slow := func(ctx context.Context, _ int32) error {
		time.Sleep(3 * time.Second)
		return ctx.Err()
	}
	for name, pause := range map[string]time.Duration{"waiting": 0, "later": time.Minute} {
		t.Run(name, func(t *testing.T) {
			eachProtocol(t, slow, func(t *testing.T, c *Client, url string) {
				_, err := attemptWithin(t, c, 2*time.Second, url)
				if e := failure(t, err); e.Cause != ConnectTimeout || e.Sent {
					t.Errorf("first request: cause %v, sent %v: %v", e.Cause, e.Sent, e)
				}
				time.Sleep(pause)
				if _, err := attemptWithin(t, c, 2*time.Second, url); err != nil {
					t.Errorf("second request: %v", err)
				}
				time.Sleep(time.Minute) // lets the second request's own dial end
			})
		})
	}
}
