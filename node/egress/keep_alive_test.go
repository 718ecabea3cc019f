package egress

import (
	"testing"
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
