package egress

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"testing"
)

// readBody reads and closes a response's body. It reads at most one byte beyond limit, unless that is negative.
func readBody(resp *http.Response, limit int64) (body []byte, truncated bool, err error) {
	defer resp.Body.Close()
	if limit < 0 {
		body, err = io.ReadAll(resp.Body)
		return body, false, err
	}
	body, err = io.ReadAll(io.LimitReader(resp.Body, limit+1))
	if int64(len(body)) > limit {
		return body[:limit], true, err
	}
	return body, false, err
}

// bodies is a server that sends one body in each of HTTP's framings, and counts connections.
type bodies struct {
	path
	body     []byte
	url      string
	accepted atomic.Int32
}

func (p path) bodies(t testing.TB, body []byte) *bodies {
	b := &bodies{path: p, body: body}
	b.url = p.serve(t, func(c *connection) {
		b.accepted.Add(1)
		for req, _ := c.next(); req != nil; req, _ = c.next() {
			switch req.URL.Path {
			case "/length":
				c.say(fmt.Sprintf("HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s", len(body), body))
			case "/chunked":
				c.say("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
				if len(body) > 0 {
					c.say(fmt.Sprintf("%x\r\n%s\r\n", len(body), body))
				}
				c.say("0\r\n\r\n")
			default:
				c.say("HTTP/1.1 200 OK\r\n\r\n" + string(body))
				return
			}
		}
	})
	return b
}

func TestConnectionIsKeptOnlyAfterAWholeBody(t *testing.T) { eachPath(t, testPartialReads) }

func testPartialReads(t *testing.T, p path) {
	for _, n := range []int{0, 1, 511, 512, 513, 4096, 64 << 10, 64<<10 + 1, 300_000} {
		b := p.bodies(t, bytes.Repeat([]byte("0123456789"), n/10+1)[:n])
		for _, how := range []string{"/length", "/chunked", "/until-close"} {
			for _, limit := range []int64{-1, 0, 1, int64(n) - 1, int64(n), int64(n) + 1, 1 << 40} {
				if limit >= -1 {
					b.check(t, how, limit)
				}
			}
		}
	}
}

func (b *bodies) check(t *testing.T, how string, limit int64) {
	t.Helper()
	c, err := newWithoutTrials(Config{TLS: b.client})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	before := b.accepted.Load()
	want, cut := b.body, false
	if limit >= 0 && int64(len(want)) > limit {
		want, cut = want[:limit], true
	}
	for range 2 {
		resp, err := c.Do(t.Context(), request("POST", b.url+how, "x"))
		if err != nil {
			t.Fatal(err)
		}
		got, truncated, err := readBody(resp, limit)
		if err != nil || !bytes.Equal(got, want) || truncated != cut {
			t.Fatalf("%d bytes %s, limit %d: %d bytes, truncated %v, %v", len(b.body), how, limit, len(got), truncated, err)
		}
	}
	if int64(len(b.body)) == limit+1 && limit >= 0 {
		return // the extra byte that reveals truncation may be the body's last
	}
	if kept := b.accepted.Load() == before+1; kept != (!cut && how != "/until-close") {
		t.Errorf("%d bytes %s, limit %d: the connection was kept: %v", len(b.body), how, limit, kept)
	}
}

func TestHeadHasNoBody(t *testing.T) { eachPath(t, testHeadHasNoBody) }

func testHeadHasNoBody(t *testing.T, p path) {
	url := p.serve(t, func(c *connection) {
		if req, _ := c.next(); req != nil {
			c.say("HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\n")
		}
	})
	resp, err := p.to(t, Config{}).Do(t.Context(), request(http.MethodHead, url, ""))
	if err != nil {
		t.Fatal(err)
	}
	if body, truncated, err := readBody(resp, 10); len(body) != 0 || truncated || err != nil {
		t.Errorf("%d bytes, truncated %v, %v", len(body), truncated, err)
	}
}

func TestBytesPassUnchanged(t *testing.T) { eachPath(t, testBytesPassUnchanged) }

func testBytesPassUnchanged(t *testing.T, p path) {
	for _, body := range []string{"\xFF\xFE\x00\xC3\x28", `{"zebra":1,"alpha":1.0,"n":12345678901234567890,"k":1,"k":2}`} {
		_, got, err := fetch(t.Context(), p.to(t, Config{}), request("POST", p.bodies(t, []byte(body)).url+"/length", "x"))
		if got != body {
			t.Errorf("%q, %v, want %q", got, err, body)
		}
	}
}
