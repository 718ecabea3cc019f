package egress

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// corkedConn holds back what is written after cork is set, so that several TLS records arrive in one read.
type corkedConn struct {
	net.Conn
	cork bool
	held []byte
}

func (c *corkedConn) Write(p []byte) (int, error) {
	if !c.cork {
		return c.Conn.Write(p)
	}
	c.held = append(c.held, p...)
	return len(p), nil
}

// What follows a response in its own TLS record is buffered by the TLS layer, where a check of the socket cannot see it.
func TestBufferedTLSRecordPreventsReuse(t *testing.T) {
	for name, follow := range map[string]func(*connection, *tls.Conn){
		"a second response": func(c *connection, _ *tls.Conn) { c.say("HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\npoison") },
		"close_notify":      func(_ *connection, secure *tls.Conn) { _ = secure.CloseWrite() },
	} {
		t.Run(name, func(t *testing.T) {
			p := securePath(t)
			url := rawServer(t, func(raw *connection) {
				corked := &corkedConn{Conn: raw.Conn}
				secure := tls.Server(corked, p.server)
				c := newConnection(secure, raw.n)
				_, _ = c.next()
				corked.cork = true
				c.say(okResponse)
				follow(c, secure)
				_ = raw.SetWriteDeadline(time.Time{}) // CloseWrite has expired it
				_, _ = raw.Write(corked.held)
				_, _ = c.next() // keeps the socket open
			})
			c := p.to(t, Config{})
			for n := range 2 {
				_, body, err := fetch(t.Context(), c, request("POST", strings.Replace(url, "http:", "https:", 1), "x"))
				if body != "ok" {
					t.Errorf("request %d: body %q, error %v", n, body, err)
				}
			}
		})
	}
}

func TestOneHandshakeServesAllRequestsOfEitherProtocol(t *testing.T) {
	for _, proto := range []string{"HTTP/1.1", "HTTP/2.0"} {
		t.Run(proto, func(t *testing.T) {
			serverTLS, clientTLS := certificate(t, "either.test")
			synctest.Test(t, func(t *testing.T) {
				host := newMemHost()
				host.onlyHTTP1 = proto == "HTTP/1.1"
				defer host.serve(respondWith("ok"), serverTLS)()
				var dials atomic.Int32
				c := client(t, Config{TLS: clientTLS, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
					dials.Add(1)
					return host.dial(ctx)
				}})
				for range 10 {
					if body, err := attemptWithin(t, c, time.Second, "https://Either.test/"); body != "ok "+proto {
						t.Fatalf("body %q, error %v", body, err)
					}
					time.Sleep(idleConnTimeout / 2)
				}
				if n := dials.Load(); n != 1 {
					t.Errorf("%d connections for 10 requests", n)
				}
				time.Sleep(idleConnTimeout + sweepInterval)
				c.pool.mu.Lock()
				defer c.pool.mu.Unlock()
				if open := metricValue(t, c.dialer.metrics.connections); open != 0 || len(c.pool.hosts) != 0 {
					t.Errorf("%v connections and %d hosts stay", open, len(c.pool.hosts))
				}
			})
		})
	}
}

func TestResponseCutInsideATLSRecordIsTruncated(t *testing.T) {
	p := securePath(t)
	url := rawServer(t, func(raw *connection) {
		corked := &corkedConn{Conn: raw.Conn}
		c := newConnection(tls.Server(corked, p.server), raw.n)
		_, _ = c.next()
		corked.cork = true
		c.say(okResponse)
		_, _ = raw.Write(corked.held[:len(corked.held)/2])
	})
	_, _, err := fetch(t.Context(), p.to(t, Config{}), request("POST", strings.Replace(url, "http:", "https:", 1), "x"))
	if e := failure(t, err); e.Cause != Truncated || !e.Sent {
		t.Errorf("cause %v, sent %v: %v", e.Cause, e.Sent, e)
	}
}

func TestOrderlyCloseSendsCloseNotify(t *testing.T) {
	p := securePath(t)
	afterResponse := make(chan int64, 1)
	url := p.serve(t, func(c *connection) {
		_, _ = c.next()
		c.say("HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\nok")
		n, _ := io.Copy(io.Discard, c.under())
		afterResponse <- n
	})
	if _, _, err := fetch(t.Context(), p.to(t, Config{}), request("POST", url, "x")); err != nil {
		t.Fatal(err)
	}
	if <-afterResponse == 0 {
		t.Error("the client closed the connection without an alert")
	}
}

func TestConfiguredProtocolsAreOffered(t *testing.T) {
	got := poolTLSConfig(&tls.Config{NextProtos: []string{"custom"}}).NextProtos
	if want := []string{"h2", "custom", "http/1.1"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestHTTPSRequestNeverUsesAPlainConnection(t *testing.T) {
	url := rawServer(t, func(c *connection) {
		for first, err := c.r.Peek(1); err == nil && first[0] == 'P'; first, err = c.r.Peek(1) {
			_, _ = c.next()
			c.say(okResponse)
		}
	})
	c := client(t, Config{})
	if _, _, err := fetch(t.Context(), c, request(http.MethodPost, url, "x")); err != nil {
		t.Fatal(err)
	}
	_, _, err := fetch(t.Context(), c, request(http.MethodPost, strings.Replace(url, "http:", "https:", 1), "secret"))
	if e := failure(t, err); e.Cause != TLS || e.Sent {
		t.Errorf("cause %v, sent %v: %v", e.Cause, e.Sent, e)
	}
}
