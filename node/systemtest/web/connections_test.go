package web_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// portConn is one connection to the stage's port.
type portConn struct {
	net.Conn
	in *bufio.Reader
}

func dialPort(s *fixture.Stage) *portConn {
	c, err := s.Net.Machine("caller.test").Process().Dial(s.T.Context(), "tcp", s.RoutePort())
	if err != nil {
		s.T.Fatal(err)
	}
	return &portConn{c, bufio.NewReader(c)}
}

// next returns the status and the body of the next response, or the error.
func (c *portConn) next() string {
	resp, err := http.ReadResponse(c.in, nil)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	return fmt.Sprint(resp.StatusCode, " ", string(body))
}

// get sends a GET with header lines, each of which ends with its line break.
func (c *portConn) get(path, lines string) string {
	fmt.Fprintf(c, "GET %s HTTP/1.1\r\nHost: site.test\r\n%s\r\n", path, lines)
	return c.next()
}

// serveLogins responds with the Authorization header that the request's connection has last carried.
func serveLogins() http.HandlerFunc {
	var logins sync.Map
	return func(w http.ResponseWriter, r *http.Request) {
		if login := r.Header.Get("Authorization"); login != "" {
			logins.Store(r.RemoteAddr, login)
		}
		login, _ := logins.LoadOrStore(r.RemoteAddr, "nobody")
		fmt.Fprint(w, login)
	}
}

func TestStrangerInheritsNoLoginOfAConnection(t *testing.T) {
	for _, backend := range oneServerAndPool {
		fixture.PlayFile(t, `routes: {api: {listen: ":3000", `+backend+`}}`, func(t *testing.T, s *fixture.Stage) {
			defer fixture.StartServer(t, s.Fleet, "web.test", serveLogins())()
			ada, proxy, stranger := dialPort(s), dialPort(s), dialPort(s)
			const forwarded = "X-Forwarded-For: 192.0.2.7\r\n"
			s.Submit(func(job *client.Submission) {
				job.URL, job.Headers = "http://web.test/", map[string]string{"authorization": "ntlm job"}
			})
			time.Sleep(time.Second)
			for i, step := range []struct {
				on          *portConn
				lines, want string
			}{
				{stranger, "", "200 nobody"},
				{ada, "Authorization: NTLM ada\r\n", "200 NTLM ada"},
				{stranger, "", "200 nobody"},
				{ada, "", "200 NTLM ada"},
				{proxy, forwarded + "Authorization: Negotiate bob\r\n", "200 Negotiate bob"},
				{proxy, forwarded, "200 nobody"},
				{stranger, "", "200 nobody"},
				{ada, "", "200 NTLM ada"},
			} {
				if got := step.on.get("/", step.lines); got != step.want {
					t.Errorf("%s, step %d: got %s, want %s", backend, i, got, step.want)
				}
			}
			ada.Close()
			proxy.Close()
			stranger.Close()
		})
	}
}

func TestIdleConnectionOfATrustedProxyOutlastsTenMinutes(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Node.Stop()
		s.Node.Descriptors = 4096
		s.Node.Start()
		defer fixture.StartServer(t, s.Fleet, "web.test", serveLogins())()
		proxy, visitor := dialPort(s), dialPort(s)
		defer proxy.Close()
		defer visitor.Close()
		const forwarded = "X-Forwarded-For: 192.0.2.7\r\n"
		proxy.get("/", forwarded)
		visitor.get("/", "")
		time.Sleep(605 * time.Second)
		if kept, closed := proxy.get("/", forwarded), visitor.get("/", ""); kept != "200 nobody" || closed == kept {
			t.Errorf("the proxy got %q, and the visitor %q", kept, closed)
		}
	}, fixture.OwnPort(node.Route{URL: "http://web.test", TrustedProxies: "0.0.0.0/0"}))
}

func TestInterimResponsesReachOnlyClientsThatCanTakeThem(t *testing.T) {
	fixture.PlayFile(t, `routes: {api: {listen: ":3000", urls: [http://web.test]}}`, func(t *testing.T, s *fixture.Stage) {
		crashes := 0
		defer fixture.StartServer(t, s.Fleet, "web.test", func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodHead {
				return
			}
			for range map[string]int{"/": 1, "/many": 200, "/crash": 1}[r.URL.Path] {
				w.WriteHeader(104)
			}
			if r.URL.Path == "/crash" {
				crashes++
				panic(http.ErrAbortHandler)
			}
		})()
		for request, want := range map[string]int{
			"/ HTTP/1.1": 1, "/many HTTP/1.1": 64, "/ HTTP/1.0": 0, "/crash HTTP/1.1": 1,
			"/ HTTP/1.1\r\nX-Forwarded-For: 192.0.2.7":                   0,
			"/ HTTP/1.1\r\nX-Forwarded-For: 192.0.2.7\r\nVia: 2.0 Caddy": 1,
		} {
			c, got := dialPort(s), 0
			fmt.Fprintf(c, "GET %s\r\nHost: site.test\r\n\r\n", request)
			for c.next() == "104 " {
				got++
			}
			if c.Close(); got != want {
				t.Errorf("%q got %d interim responses, want %d", request, got, want)
			}
			time.Sleep(5 * time.Second)
		}
		if crashes != 1 {
			t.Errorf("a request was sent %d times after an interim response", crashes)
		}
	})
}

func TestEarlyHintsReachOnlyBrowsers(t *testing.T) {
	fixture.PlayFile(t, `routes: {api: {listen: ":3000", urls: [http://web.test]}}`, func(t *testing.T, s *fixture.Stage) {
		defer fixture.StartServer(t, s.Fleet, "web.test", func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusEarlyHints)
			fmt.Fprint(w, "page")
		})()
		const browser, proxy = "Sec-Fetch-Mode: navigate\r\n", "X-Forwarded-For: 192.0.2.7\r\n"
		for header, want := range map[string]string{
			"": "200 page", "User-Agent: Mozilla/5.0\r\n": "200 page", proxy + "Via: 1.1 Caddy\r\n": "200 page", browser + proxy: "200 page",
			browser: "103 ", browser + proxy + "Via: 2.0 Caddy\r\n": "103 ",
		} {
			c := dialPort(s)
			fmt.Fprintf(c, "GET / HTTP/1.1\r\nHost: site.test\r\n%s\r\n", header)
			if got := c.next(); got != want {
				t.Errorf("with %q, the first response is %q, want %q", header, got, want)
			}
			c.Close()
		}
	})
}

func TestSlowUploadFinishesButATrickleDoesNot(t *testing.T) {
	fixture.PlayFile(t, `routes: {api: {listen: ":3000", url: http://web.test}}`, func(t *testing.T, s *fixture.Stage) {
		defer fixture.StartServer(t, s.Fleet, "web.test", func(w http.ResponseWriter, r *http.Request) {
			n, _ := io.Copy(io.Discard, r.Body)
			fmt.Fprint(w, n)
		})()
		for _, c := range []struct {
			size, perSecond int
			want            string
		}{{900_000, 12_000, "200 900000"}, {10_000_000, 100_000, "200 10000000"}, {900_000, 100, "400"}, {30_000_000, 1000, "400"}} {
			conn, start := dialPort(s), time.Now()
			fmt.Fprintf(conn, "POST /save HTTP/1.1\r\nHost: site.test\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n", c.size)
			go func() {
				for range c.size / c.perSecond {
					if _, err := conn.Write(make([]byte, c.perSecond)); err != nil {
						return
					}
					time.Sleep(time.Second)
				}
			}()
			if got := conn.next(); len(got) < len(c.want) || got[:len(c.want)] != c.want || time.Since(start) > 2*time.Minute {
				t.Errorf("%+v: got %s after %v", c, got, time.Since(start))
			}
			conn.Close()
			time.Sleep(2 * time.Second)
		}
	})
}
