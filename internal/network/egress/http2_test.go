package egress

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

// frameServer returns a client of an HTTP/2 server that calls respond for each whole request, numbered from 1, and the
// number of requests so far.
func frameServer(t *testing.T, respond func(f *http2.Framer, stream uint32, n int64)) (*Client, *atomic.Int64) {
	t.Helper()
	serverTLS, clientTLS := certificate(t, "h2.test")
	var requests atomic.Int64
	url := rawServer(t, func(c *connection) {
		secure := tls.Server(c.Conn, serverTLS)
		if _, err := io.ReadFull(secure, make([]byte, len(http2.ClientPreface))); err != nil {
			return
		}
		f := http2.NewFramer(secure, secure)
		for err := f.WriteSettings(); err == nil; {
			var frame http2.Frame
			frame, err = f.ReadFrame()
			if last, ok := frame.(interface{ StreamEnded() bool }); err == nil && ok && last.StreamEnded() {
				respond(f, frame.Header().StreamID, requests.Add(1))
			}
		}
	})
	return client(t, Config{TLS: clientTLS, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		var d net.Dialer
		return d.DialContext(ctx, network, strings.TrimPrefix(url, "http://"))
	}}), &requests
}

func writeOK(f *http2.Framer, stream uint32) {
	var block bytes.Buffer
	_ = hpack.NewEncoder(&block).WriteField(hpack.HeaderField{Name: ":status", Value: "200"})
	_ = f.WriteHeaders(http2.HeadersFrameParam{StreamID: stream, BlockFragment: block.Bytes(), EndStream: true, EndHeaders: true})
}

func TestUnprocessedRequestIsSentAgain(t *testing.T) {
	for name, reject := range map[string]func(*http2.Framer, uint32){
		"GOAWAY":         func(f *http2.Framer, _ uint32) { _ = f.WriteGoAway(1, http2.ErrCodeNo, nil) },
		"REFUSED_STREAM": func(f *http2.Framer, stream uint32) { _ = f.WriteRSTStream(stream, http2.ErrCodeRefusedStream) },
	} {
		for _, body := range []string{"", "charge"} {
			t.Run(fmt.Sprintf("%s, body %q", name, body), func(t *testing.T) {
				c, requests := frameServer(t, func(f *http2.Framer, stream uint32, n int64) {
					if n == 2 {
						reject(f, stream)
						return
					}
					writeOK(f, stream)
				})
				for range 2 {
					if status, _, err := fetch(t.Context(), c, request("POST", "https://h2.test/", body)); err != nil || status != 200 {
						t.Fatalf("status %d, error %v", status, err)
					}
				}
				if n := requests.Load(); n != 3 {
					t.Errorf("the server got %d requests, want 3", n)
				}
			})
		}
	}
}

// The transport gives up when a GOAWAY with an error rejects stream 1, which an adopted connection skips.
func TestServerThatProcessesNothingGetsABoundedNumberOfRequests(t *testing.T) {
	for code, want := range map[http2.ErrCode]int64{http2.ErrCodeNo: 1 + maxUnprocessed, http2.ErrCodeEnhanceYourCalm: 2} {
		t.Run(code.String(), func(t *testing.T) {
			c, requests := frameServer(t, func(f *http2.Framer, _ uint32, _ int64) { _ = f.WriteGoAway(0, code, nil) })
			_, _, err := fetch(t.Context(), c, request("POST", "https://h2.test/", "charge"))
			if e := failure(t, err); e.Cause != Closed || e.Sent || requests.Load() != want {
				t.Errorf("cause %v, sent %v, %d requests, want closed, unsent and %d: %v", e.Cause, e.Sent, requests.Load(), want, e)
			}
		})
	}
}

// PROTOCOL_ERROR does not say whether the server acted on the request.
func TestPostIsNotRepeatedAfterAProtocolErrorReset(t *testing.T) {
	for _, body := range []string{"", "charge"} {
		c, requests := frameServer(t, func(f *http2.Framer, stream uint32, _ int64) { _ = f.WriteRSTStream(stream, http2.ErrCodeProtocol) })
		_, _, err := fetch(t.Context(), c, request("POST", "https://h2.test/", body))
		if e := failure(t, err); !e.Sent || requests.Load() != 1 {
			t.Errorf("body %q: sent %v, %d requests: %v", body, e.Sent, requests.Load(), e)
		}
	}
}

func http2Server(t *testing.T, handle http.HandlerFunc) (*Client, string) {
	t.Helper()
	srv := httptest.NewUnstartedServer(handle)
	srv.EnableHTTP2 = true
	srv.StartTLS()
	t.Cleanup(srv.Close)
	return client(t, Config{TLS: srv.Client().Transport.(*http.Transport).TLSClientConfig}), srv.URL
}

// halfBrokenConn fails every write once broken is set. Reads continue to block.
type halfBrokenConn struct {
	net.Conn
	broken *atomic.Bool
}

func (c halfBrokenConn) Write(p []byte) (int, error) {
	if c.broken.Load() {
		return 0, io.ErrClosedPipe
	}
	return c.Conn.Write(p)
}

func TestFailedWriteResetsTheOtherStreamsOfAConnection(t *testing.T) {
	serverTLS, clientTLS := certificate(t, "h2.test")
	synctest.Test(t, func(t *testing.T) {
		host := newMemHost()
		defer host.serve(respondWith("ok"), serverTLS)()
		var broken atomic.Bool
		c := client(t, Config{TLS: clientTLS, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
			conn, err := host.dial(ctx)
			return halfBrokenConn{conn, &broken}, err
		}})
		bystander := make(chan error)
		go func() {
			_, err := attemptWithin(t, c, 2*drainAfterFailedWrite, "https://h2.test/slow")
			bystander <- err
		}()
		synctest.Wait()
		broken.Store(true)
		_, unwritten := attemptWithin(t, c, 2*drainAfterFailedWrite, "https://h2.test/")
		if e := failure(t, <-bystander); e.Cause != Reset || !e.Sent {
			t.Errorf("cause %v, sent %v: %v", e.Cause, e.Sent, e)
		}
		if e := failure(t, unwritten); e.Cause == Timeout || e.Sent {
			t.Errorf("the request that was not written: cause %v, sent %v: %v", e.Cause, e.Sent, e)
		}
	})
}

// The HTTP/2 client closes a connection itself if a write reports the failure before the reader does.
func TestForcedCloseOfAnHTTP2ConnectionIsAReset(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		go func() { _, _ = io.Copy(io.Discard, far) }()
		cc, err := new(http2.Transport).NewClientConn(near) //nolint:staticcheck // the shortest way to a client on a pipe
		if err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(time.Second, func() { _ = cc.Close() })
		r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://h2.test/", nil)
		if _, err := cc.RoundTrip(r); err == nil || !errorContains(err, textsReset) {
			t.Errorf("got %v", err)
		}
	})
}

func TestMegabytesOfHTTP2HeaderFieldsAreTooLarge(t *testing.T) {
	c, url := http2Server(t, func(w http.ResponseWriter, r *http.Request) {
		for i := 0; i < 2048 && r.URL.Path == "/large"; i++ {
			w.Header().Set(fmt.Sprint("X-", i), strings.Repeat("a", 1024))
		}
	})
	if _, _, err := fetch(t.Context(), c, request("GET", url, "")); err != nil { // makes the connection a reused one
		t.Fatal(err)
	}
	_, _, err := fetch(t.Context(), c, request("POST", url+"/large", "x"))
	if e := failure(t, err); e.Cause != HeaderTooLarge {
		t.Errorf("cause %v: %v", e.Cause, e)
	}
}

// HeaderTooLarge fails a job for good, so it must not hit the other streams of the broken connection.
func TestOversizedHeaderIsNotBlamedOnAnotherStream(t *testing.T) {
	waiting := make(chan struct{})
	c, url := http2Server(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/large" {
			w.Header().Set("X", strings.Repeat("x", 2<<20))
			return
		}
		close(waiting)
		<-r.Context().Done()
	})
	bystander := make(chan error)
	go func() {
		_, _, err := fetch(t.Context(), c, request("POST", url, "x"))
		bystander <- err
	}()
	<-waiting
	_, _, _ = fetch(t.Context(), c, request("POST", url+"/large", "x"))
	if e := failure(t, <-bystander); e.Cause != Protocol {
		t.Errorf("cause %v: %v", e.Cause, e)
	}
}

func TestIdleHTTP2ConnectionIsCountedUntilItIsClosed(t *testing.T) {
	c, url := http2Server(t, func(http.ResponseWriter, *http.Request) {})
	if _, _, err := fetch(t.Context(), c, request("GET", url, "")); err != nil || c.Conns() != 1 {
		t.Fatalf("%d connections are open: %v", c.Conns(), err)
	}
	for deadline := time.Now().Add(30 * time.Second); c.Conns() > 0; c.CloseIdleHTTP2() { // the stream ends after its response
		if time.Now().After(deadline) {
			t.Fatal("the connection is still open")
		}
	}
}

func TestAdoptionSendsNoRequest(t *testing.T) {
	for _, name := range []string{"a transport without a connection", "one with an HTTP/2 connection", "one with an HTTP/1.1 connection"} {
		serverTLS, clientTLS := certificate(t, "h2.test")
		synctest.Test(t, func(t *testing.T) {
			var requests atomic.Int64
			count := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { requests.Add(1) })
			earlier, current := newMemHost(), newMemHost()
			earlier.onlyHTTP1 = strings.Contains(name, "HTTP/1.1")
			defer earlier.serve(count, serverTLS)()
			defer current.serve(count, serverTLS)()
			host := earlier
			c := client(t, Config{TLS: clientTLS, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) { return host.dial(ctx) }})
			transport := c.transports.main
			if !strings.Contains(name, "without") {
				r, _ := http.NewRequestWithContext(&tripContext{Context: t.Context(), attempt: new(attempt)}, http.MethodGet, "https://h2.test/", nil)
				if _, err := transport.RoundTrip(r); err != nil {
					t.Fatal(err)
				}
				requests.Store(0)
			}
			host = current
			_, secure, err := c.pool.dialTLS(t.Context(), endpoint{address: "h2.test:443", secure: true})
			if err != nil {
				t.Fatal(err)
			}
			adoptHTTP2(transport, "h2.test", secure)
			synctest.Sleep(10 * time.Second)
			if requests.Load() != 0 || c.Conns() > 1 {
				t.Errorf("%s: %d requests and %d connections", name, requests.Load(), c.Conns())
			}
		})
	}
}
