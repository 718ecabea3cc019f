package egress

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

// age makes a client's idle connections older.
func age(c *Client, by time.Duration) {
	c.pool.mu.Lock()
	defer c.pool.mu.Unlock()
	for _, h := range c.pool.hosts {
		for _, pc := range h.idle {
			pc.lastRead.Add(-int64(by))
		}
	}
}

func TestPostAvoidsAConnectionThatItsHostMayBeClosing(t *testing.T) {
	eachPoolPath(t, func(t *testing.T, p path) {
		url, conns := p.keepAliveServer(t, func(_ int, c *connection) { c.say(okResponse) })
		c, previous := p.to(t, Config{}), -1
		reuses := func(method string, idle time.Duration) bool {
			age(c, idle)
			if _, _, err := fetch(t.Context(), c, request(method, url, "")); err != nil {
				t.Fatal(err)
			}
			before := previous
			previous = conns()[0]
			return previous == before
		}
		reuses("POST", 0)
		for to := range c.pool.hosts {
			if reuses("POST", 5*time.Second) != to.secure {
				t.Errorf("before any close, with TLS %v: wrong reuse", to.secure)
			}
			c.pool.closeIdle(to)
		}
		reuses("POST", 0)
		if reuses("POST", time.Minute) {
			t.Error("a POST uses a connection after an unproven idle time")
		}
		if !reuses("POST", 20*time.Second) || !reuses("GET", time.Minute) {
			t.Error("a request opens a connection although it is not at risk")
		}
	})
}

// postInTurn sends 100 POSTs, 20 ms apart, to a host that handles each connection with serve. It returns the number of connections.
func postInTurn(t *testing.T, serve func(respond func() bool)) (conns int) {
	c := client(t, Config{Dial: func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		conns++
		go func() {
			defer far.Close()
			in := bufio.NewReader(far)
			serve(func() bool {
				_, err := http.ReadRequest(in)
				if err == nil {
					_, err = io.WriteString(far, okResponse)
				}
				return err == nil
			})
			_ = far.SetReadDeadline(time.Now().Add(30 * time.Millisecond)) // the application cleans up
			_, _ = io.Copy(io.Discard, in)
		}()
		return near, nil
	}})
	c.pool.skipTrials = false
	for i := range 100 {
		if _, _, err := fetch(t.Context(), c, request("POST", "http://target.test", "")); err != nil {
			t.Fatalf("POST %d: %v", i, err)
		}
		time.Sleep(20 * time.Millisecond)
	}
	return conns
}

func TestPostsSucceedAtAHostThatClosesEachConnectionUnannounced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { postInTurn(t, func(respond func() bool) { respond() }) })
}

func TestPostsAloneSoonReuseConnections(t *testing.T) {
	for _, threads := range []int{1, 100} {
		synctest.Test(t, func(t *testing.T) {
			start, busy := time.Now(), make(chan struct{}, threads)
			conns := postInTurn(t, func(respond func() bool) {
				busy <- struct{}{}
				for open := true; open; {
					open = respond()
				}
				<-busy
			})
			if took := time.Since(start); conns > 15 || took > 2250*time.Millisecond {
				t.Errorf("with %d threads, the POSTs took %d connections and %v", threads, conns, took)
			}
		})
	}
}

func TestSlowCleanUpMisleadsOnlyOneTrial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := client(t, Config{Dial: func(context.Context, string, string) (net.Conn, error) {
			near, far := net.Pipe()
			go func() {
				defer far.Close()
				_, _ = http.ReadRequest(bufio.NewReader(far))
				_, _ = io.WriteString(far, okResponse)
				_ = far.SetReadDeadline(time.Now().Add(2 * keepAliveTrial))
				_, _ = io.Copy(io.Discard, far)
			}()
			return near, nil
		}})
		c.pool.skipTrials = false
		failed := 0
		for range 100 {
			if _, _, err := fetch(t.Context(), c, request("POST", "http://target.test", "")); err != nil {
				failed++
			}
			time.Sleep(20 * time.Millisecond)
		}
		if failed > 1 {
			t.Errorf("%d POSTs failed", failed)
		}
	})
}
