package egress

import (
	"context"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/hangup"
)

func watched(method, url, body string, w *hangup.Watch) Request {
	r := request(method, url, body)
	r.HangUp, r.Deadline = w, time.Now().Add(time.Minute)
	return r
}

// awaitHalfClose waits for the end of the stream, with TLS at both layers.
func (c *connection) awaitHalfClose() {
	_, _ = io.Copy(io.Discard, c.r)
	_, _ = io.Copy(io.Discard, c.under())
}

func TestHangUpHalfClosesAfterTheWholeRequest(t *testing.T) {
	eachPoolPath(t, func(t *testing.T, p path) {
		for _, body := range []string{"small", strings.Repeat("x", 8<<20)} {
			url := p.serve(t, func(c *connection) {
				if _, got := c.next(); got == body {
					c.awaitHalfClose()
					c.say(okResponse)
				}
			})
			c, w := p.to(t, Config{}), new(hangup.Watch)
			w.HangUp()
			if status, _, err := fetch(t.Context(), c, watched("PUT", url, body, w)); status != 200 || err != nil {
				t.Errorf("%d bytes: got %d, %v", len(body), status, err)
			}
			if n := c.pool.countIdle(); n != 0 {
				t.Errorf("%d bytes: %d connections are kept", len(body), n)
			}
		}
	})
}

func TestCloseAfterHangUpIsNotResent(t *testing.T) {
	eachPoolPath(t, func(t *testing.T, p path) {
		var w hangup.Watch
		var conns atomic.Int64
		url := p.serve(t, func(c *connection) {
			conns.Add(1)
			c.next()
			c.say(okResponse)
			c.next()
			w.HangUp()
			c.awaitHalfClose()
		})
		c := p.to(t, Config{})
		if _, _, err := fetch(t.Context(), c, watched("GET", url, "", &w)); err != nil {
			t.Fatal(err)
		}
		_, _, err := fetch(t.Context(), c, watched("GET", url, "", &w))
		if e := failure(t, err); e.Cause != Closed || !e.Sent || conns.Load() != 1 {
			t.Errorf("got %+v on %d connections", e, conns.Load())
		}
	})
}

func TestHangUpDuringTheResponseIsNotPassedOn(t *testing.T) {
	var w hangup.Watch
	url, _ := path{}.keepAliveServer(t, func(_ int, c *connection) { c.say(okResponse) })
	resp, err := client(t, Config{}).Do(t.Context(), watched("GET", url, "", &w))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	if w.HangUp(); w.Passed() {
		t.Error("the connection was half-closed")
	}
}

func TestHangUpHalfClosesAUnixSocket(t *testing.T) {
	socket, w := filepath.Join(t.TempDir(), "s"), new(hangup.Watch)
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Skipf("this system has no Unix socket at that path: %v", err)
	}
	server := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		w.HangUp()
		<-r.Context().Done()
	})}
	go func() { _ = server.Serve(l) }()
	defer func() { _ = server.Close() }()
	c := client(t, Config{Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}})
	if status, _, err := fetch(t.Context(), c, watched("GET", "http://target.test", "", w)); status != 200 {
		t.Errorf("got %d, %v", status, err)
	}
}

type cancelOnHangUp struct{ cancel context.CancelFunc }

func (c *cancelOnHangUp) PassHangUp() { c.cancel() }

func TestHangUpResetsAnHTTP2Stream(t *testing.T) {
	w, reset := new(hangup.Watch), make(chan struct{})
	c, url := http2Server(t, func(_ http.ResponseWriter, r *http.Request) {
		w.HangUp()
		<-r.Context().Done()
		close(reset)
	})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	r := watched("GET", url, "", w)
	r.Cancel = &cancelOnHangUp{cancel}
	_, _, err := fetch(ctx, c, r)
	if e := failure(t, err); e.Cause != Canceled || !e.Sent || !w.Passed() {
		t.Fatalf("got %+v", e)
	}
	<-reset
}
