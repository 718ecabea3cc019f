package egress

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// keepAliveServer sends the n-th response to the n-th request and records each request's connection.
func (p path) keepAliveServer(t testing.TB, response func(n int, c *connection)) (url string, conns func() []int) {
	t.Helper()
	var count atomic.Int32
	on := make(chan int, 100)
	url = p.serve(t, func(c *connection) {
		for req, _ := c.next(); req != nil; req, _ = c.next() {
			on <- c.n
			response(int(count.Add(1)), c)
		}
	})
	return url, func() (list []int) {
		for len(on) > 0 {
			list = append(list, <-on)
		}
		return list
	}
}

// TestConnectionReuse sends two requests. The second reuses the connection only if the first response ended cleanly.
func TestConnectionReuse(t *testing.T) {
	for name, tt := range map[string]struct {
		method, response string
		kept             bool
	}{
		"length":                 {"POST", okResponse, true},
		"length 0":               {"POST", "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n", true},
		"the same length twice":  {"POST", "HTTP/1.1 200 OK\r\nContent-Length: 2\r\nContent-Length: 2\r\n\r\nok", true},
		"chunked":                {"POST", "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n", true},
		"chunked with a trailer": {"POST", "HTTP/1.1 200 OK\r\nTrailer: X\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\nX: y\r\n\r\n", true},
		"chunked and length":     {"POST", "HTTP/1.1 200 OK\r\nContent-Length: 9\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n", true},
		"no content":             {"POST", "HTTP/1.1 204 No Content\r\n\r\n", true},
		"not modified":           {"GET", "HTTP/1.1 304 Not Modified\r\nContent-Length: 5\r\n\r\n", true},
		"head":                   {"HEAD", "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n", true},
		"hints before":           {"POST", "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 Early Hints\r\nLink: x\r\n\r\n" + okResponse, true},
		"HTTP/1.0 that stays":    {"POST", "HTTP/1.0 200 OK\r\nConnection: keep-alive\r\nContent-Length: 2\r\n\r\nok", true},
		"HTTP/1.0":               {"POST", "HTTP/1.0 200 OK\r\nContent-Length: 2\r\n\r\nok", false},
		"close":                  {"POST", "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\nok", false},
		"close among others":     {"POST", "HTTP/1.1 200 OK\r\nConnection: x, Close\r\nContent-Length: 2\r\n\r\nok", false},
	} {
		t.Run(name, func(t *testing.T) {
			eachPath(t, func(t *testing.T, p path) { testReuse(t, p, tt.method, tt.response, tt.kept) })
		})
	}
}

func testReuse(t *testing.T, p path, method, response string, kept bool) {
	url, conns := p.keepAliveServer(t, func(n int, c *connection) {
		if n == 1 {
			c.say(response)
		} else {
			c.say("HTTP/1.1 201 Created\r\nContent-Length: 3\r\n\r\nown")
		}
	})
	c := p.to(t, Config{})
	if _, _, err := fetch(t.Context(), c, request(method, url, "x")); err != nil {
		t.Fatal(err)
	}
	status, body, err := fetch(t.Context(), c, request("POST", url, "x"))
	if status != 201 || body != "own" {
		t.Errorf("the second answer is %d %q, %v", status, body, err)
	}
	if on := conns(); (on[0] == on[1]) != kept {
		t.Errorf("requests came on connections %v", on)
	}
}

// llama.cpp speaks only HTTP/1.1, so only the pool is tested.
func TestStreamOfLlamaCppPreventsReuse(t *testing.T) {
	const head = "HTTP/1.1 200 OK\r\nServer: llama.cpp\r\nKeep-Alive: timeout=5, max=100\r\n"
	eachPoolPath(t, func(t *testing.T, p path) {
		testReuse(t, p, "POST", head+"Transfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n", false)
		testReuse(t, p, "POST", head+"Content-Length: 2\r\n\r\nok", true)
	})
}

// Data after a response must not be taken for the next response. The transport may notice too late, so only the pool is
// tested.
func TestTrailingDataPreventsReuse(t *testing.T) {
	for name, tt := range map[string]struct{ method, response string }{
		"one byte too many":       {"POST", okResponse + "!"},
		"a second answer":         {"POST", okResponse + "HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\npoison"},
		"no content, but a body":  {"POST", "HTTP/1.1 204 No Content\r\nContent-Length: 2\r\n\r\nok"},
		"head with a body":        {"HEAD", okResponse},
		"chunks and bytes beyond": {"POST", "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\nx"},
	} {
		t.Run(name, func(t *testing.T) {
			eachPoolPath(t, func(t *testing.T, p path) { testReuse(t, p, tt.method, tt.response, false) })
		})
	}
}

// The last byte never arrives, so the connection cannot be reused even by a transport, which reads on after Close.
func TestUnreadBodyPreventsReuse(t *testing.T) {
	eachPath(t, func(t *testing.T, p path) {
		url, conns := p.keepAliveServer(t, func(_ int, c *connection) { c.say(okResponse[:len(okResponse)-1]) })
		c := p.to(t, Config{})
		for range 2 {
			resp, err := c.Do(t.Context(), request("POST", url, "x"))
			if err != nil {
				t.Fatal(err)
			}
			if err := resp.Body.Close(); err != nil {
				t.Error(err)
			}
			if _, err := resp.Body.Read(make([]byte, 1)); err == nil || err == io.EOF {
				t.Errorf("read after Close: %v", err)
			}
		}
		if on := conns(); on[0] == on[1] {
			t.Errorf("requests came on connections %v", on)
		}
	})
}

// A target may close an idle connection or send unsolicited data on it. The next request then goes out complete on a new
// connection and gets its own response.
func TestStaleConnectionIsNotUsed(t *testing.T) {
	for name, end := range map[string]func(c *connection){
		"closed":  func(c *connection) { _ = c.Close() },
		"reset":   (*connection).reset,
		"timeout": func(c *connection) { c.say("HTTP/1.1 408 Request Timeout\r\nConnection: close\r\n\r\n"); _ = c.Close() },
		"speaks":  func(c *connection) { c.say("HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\npoison") },
	} {
		t.Run(name, func(t *testing.T) {
			eachPoolPath(t, func(t *testing.T, p path) {
				for _, size := range []int{7, largeBody} {
					testStale(t, p, end, strings.Repeat("x", size))
				}
			})
		})
	}
}

func testStale(t *testing.T, p path, end func(c *connection), payload string) {
	idle, done := make(chan struct{}), make(chan struct{})
	url, conns := p.keepAliveServer(t, func(n int, c *connection) {
		c.say(okResponse)
		if n == 1 {
			<-idle
			end(c)
			close(done)
		}
	})
	c := p.to(t, Config{})
	for n := range 2 {
		if status, body, err := fetch(t.Context(), c, request("POST", url, payload)); status != 200 || body != "ok" {
			t.Fatalf("request %d of %d bytes: %d %q, %v", n, len(payload), status, body, err)
		}
		if n == 0 {
			close(idle)
			<-done
		}
	}
	if on := conns(); len(on) != 2 || on[0] == on[1] {
		t.Errorf("requests of %d bytes came on connections %v", len(payload), on)
	}
}

// pipes is a network of pipes in memory; the other end of each is served by handle.
func pipes(handle func(c *connection)) func(context.Context, string, string) (net.Conn, error) {
	n := 0
	return func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		n++
		c := newConnection(far, n)
		go func() {
			defer func() { _ = c.Close() }()
			handle(c)
		}()
		return near, nil
	}
}

// A connection without a socket is watched while it is idle.
func TestIdlePipeIsWatched(t *testing.T) {
	for name, end := range map[string]func(c *connection){
		"closed": func(c *connection) { _ = c.Close() },
		"speaks": func(c *connection) { c.say("HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\npoison") },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var requests []string
				c, err := newWithoutTrials(Config{Dial: pipes(func(c *connection) {
					for req, body := c.next(); req != nil; req, body = c.next() {
						requests = append(requests, body)
						c.say(okResponse)
						if body == "b" {
							time.Sleep(time.Second)
							end(c)
						}
					}
				})})
				if err != nil {
					t.Fatal(err)
				}
				defer c.Close()
				for _, body := range []string{"a", "b", "c", "d"} {
					r := request("POST", "http://pipe.test/", body)
					r.Deadline = time.Now().Add(time.Second)
					if _, got, err := fetch(t.Context(), c, r); got != "ok" {
						t.Fatalf("%s: %q, %v", body, got, err)
					}
					time.Sleep(time.Minute) // longer than the deadline, shorter than idleConnTimeout
					if n := metricValue(t, c.dialer.metrics.connections); (n == 0) != (body == "b") {
						t.Errorf("after %s there are %v connections", body, n)
					}
				}
				if got := strings.Join(requests, ""); got != "abcd" {
					t.Errorf("the target read %q", got)
				}
			})
		})
	}
}

func TestIdleConnectionsTimeOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := newWithoutTrials(Config{Dial: pipes(func(c *connection) {
			for req, _ := c.next(); req != nil; req, _ = c.next() {
				c.say(okResponse)
			}
		})})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		for _, host := range []string{"a", "b", "b"} {
			if _, _, err := fetch(t.Context(), c, request("GET", "http://"+host+".test/", "")); err != nil {
				t.Fatal(err)
			}
			time.Sleep(idleConnTimeout / 2)
		}
		if n := metricValue(t, c.dialer.metrics.connections); n != 1 {
			t.Errorf("%v connections, want that of b", n)
		}
		time.Sleep(idleConnTimeout/2 + sweepInterval)
		if n := metricValue(t, c.dialer.metrics.connections); n != 0 {
			t.Errorf("%v connections stay", n)
		}
		time.Sleep(sweepInterval)
		if total := c.pool.countIdle(); total != 0 || len(c.pool.hosts) != 0 || c.pool.sweepTimer != nil {
			t.Errorf("%d connections and %d hosts stay", total, len(c.pool.hosts))
		}
	})
}

// The sweep removes sockets that the peer has closed, without waiting for the next request.
func TestSweepRemovesClosedSockets(t *testing.T) {
	url, _ := path{}.keepAliveServer(t, func(_ int, c *connection) { c.say(okResponse); _ = c.Close() })
	c := client(t, Config{})
	if _, _, err := fetch(t.Context(), c, request("POST", url, "x")); err != nil {
		t.Fatal(err)
	}
	for metricValue(t, c.dialer.metrics.connections) != 0 {
		c.pool.sweep()
	}
}

// TestPoolIsBounded returns more connections than the pool keeps.
func TestPoolIsBounded(t *testing.T) {
	c := client(t, Config{Dial: func(context.Context, string, string) (net.Conn, error) {
		near, _ := net.Pipe()
		return near, nil
	}})
	open := func(address string, n int) (list []*persistConn) {
		for range n {
			l, reused, err := c.pool.get(&attempt{Context: t.Context(), client: c}, endpoint{address: address})
			if err != nil || reused {
				t.Fatalf("reused %v, %v", reused, err)
			}
			list = append(list, l)
		}
		return list
	}
	idle := func(address string) int {
		c.pool.mu.Lock()
		defer c.pool.mu.Unlock()
		if h := c.pool.hosts[endpoint{address: address}]; h != nil {
			return len(h.idle)
		}
		return 0
	}
	first := open("a:80", maxIdleConnsPerHost+2)
	for _, l := range first {
		c.pool.put(l)
	}
	if n := idle("a:80"); n != maxIdleConnsPerHost {
		t.Errorf("%d connections to one host are kept", n)
	}
	if l, reused, err := c.pool.get(&attempt{Context: t.Context(), client: c}, endpoint{address: "a:80"}); l != first[maxIdleConnsPerHost-1] || !reused {
		t.Errorf("the pool did not reuse the most recent connection first: %v, %v", reused, err)
	}
	for _, address := range []string{"b:80", "c:80", "d:80", "e:80"} {
		for _, l := range open(address, maxIdleConnsPerHost) {
			c.pool.put(l)
		}
	}
	total := 0
	for _, address := range []string{"a:80", "b:80", "c:80", "d:80", "e:80"} {
		total += idle(address)
	}
	if counted := c.pool.countIdle(); total != maxIdleConns || counted != total || idle("e:80") == 0 {
		t.Errorf("%d connections are kept, %d counted", total, counted)
	}
	if n := metricValue(t, c.dialer.metrics.connections); n != maxIdleConns+1 {
		t.Errorf("%v connections are open", n)
	}
	last := open("f:80", 1)[0]
	c.Close()
	c.pool.put(last)
	if n := metricValue(t, c.dialer.metrics.connections); n != 0 || idle("f:80") != 0 {
		t.Errorf("%v connections stay", n)
	}
	if _, err := c.Do(t.Context(), request(http.MethodGet, "http://f/", "")); failure(t, err).Cause != Canceled {
		t.Errorf("a request after Close: %v", err)
	}
}

// TestMaxIdleConns checks that the pool honors Config.MaxIdleConns and its upper bound.
func TestMaxIdleConns(t *testing.T) {
	for most, want := range map[int]int{0: maxIdleConns, 3: 3, 2 * maxIdleConns: maxIdleConns} {
		c := client(t, Config{MaxIdleConns: most, Dial: func(context.Context, string, string) (net.Conn, error) {
			near, _ := net.Pipe()
			return near, nil
		}})
		var list []*persistConn
		for n := range maxIdleConns + 10 {
			l, _, err := c.pool.get(&attempt{Context: t.Context(), client: c}, endpoint{address: string(rune('a'+n%8)) + ":80"})
			if err != nil {
				t.Fatal(err)
			}
			list = append(list, l)
		}
		for _, l := range list {
			c.pool.put(l)
		}
		total := c.pool.countIdle()
		if n := metricValue(t, c.dialer.metrics.connections); total != want || int(n) != want {
			t.Errorf("with MaxIdleConns %d %d are kept and %v open, want %d", most, total, n, want)
		}
	}
}

// countIdle counts the idle connections. The watcher of a closed connection may not have removed it yet.
func (s *connPool) countIdle() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.idleCount
}

// The closes of a draining server reach the client one by one, so an idle connection can still look healthy.
func TestRetryAfterACloseGetsANewConnection(t *testing.T) {
	eachPoolPath(t, func(t *testing.T, p path) {
		const idle = 4
		var arrived, served sync.WaitGroup
		arrived.Add(idle)
		url, _ := p.keepAliveServer(t, func(n int, c *connection) {
			if n <= idle {
				arrived.Done()
				arrived.Wait()
			} else if c.n <= idle {
				c.cut()
			}
			c.say(okResponse)
		})
		c := p.to(t, Config{})
		post := func() error {
			_, _, err := fetch(t.Context(), c, request("POST", url, "body"))
			return err
		}
		for range idle {
			served.Go(func() { _ = post() })
		}
		served.Wait()
		if first, retry := post(), post(); first == nil || retry != nil {
			t.Errorf("got %v and then %v, want one failure", first, retry)
		}
	})
}
