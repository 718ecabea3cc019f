package egress

import (
	"context"
	"sync/atomic"
	"testing"
)

// Canceling Config.Context ends the requests that use it, and no others.
func TestCancelingTheSharedContext(t *testing.T) {
	waiting, response, conns := make(chan struct{}), make(chan struct{}), atomic.Int32{}
	url := rawServer(t, func(c *connection) {
		conns.Add(1)
		for req, _ := c.next(); req != nil; req, _ = c.next() {
			if req.URL.Path == "/wait" {
				waiting <- struct{}{}
				<-response
			}
			c.say(okResponse)
		}
	})
	common, end := context.WithCancel(t.Context())
	defer end()
	c := client(t, Config{Context: common})
	for range 3 {
		if _, _, err := fetch(common, c, request("POST", url, "x")); err != nil {
			t.Fatal(err)
		}
	}
	if n := conns.Load(); n != 1 {
		t.Errorf("%d connections for requests one after the other", n)
	}
	wait := func(ctx context.Context) <-chan error {
		done := make(chan error)
		go func() {
			_, _, err := fetch(ctx, c, request("POST", url+"/wait", "x"))
			done <- err
		}()
		<-waiting
		return done
	}
	other := wait(t.Context()) // reuses a connection that Config.Context used before
	cut := wait(common)
	end()
	if e := failure(t, <-cut); e.Cause != Canceled || !e.Sent {
		t.Errorf("cause %v, sent %v: %v", e.Cause, e.Sent, e)
	}
	close(response)
	if err := <-other; err != nil {
		t.Errorf("another request: %v", err)
	}
	_, _, err := fetch(common, c, request("POST", url, "x"))
	if e := failure(t, err); e.Cause != Canceled || e.Sent {
		t.Errorf("a late request: cause %v, sent %v: %v", e.Cause, e.Sent, e)
	}
}
