package websockets_test

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	ws "github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// socketRoute adds the route "api" for the backend of a WSStage. The route allows resuming, which a handshake must not use.
func socketRoute(c *node.Config) {
	c.Routes = map[string]node.Route{"api": {URL: "http://backend.test", ResumeFor: time.Minute}}
}

// checkSocket checks that a socket through n behaves like one to the backend, also after it has idled beyond every timeout.
func checkSocket(t *testing.T, s fixture.WSStage, n *nodetest.Node) {
	t.Helper()
	for _, mode := range []ws.CompressionMode{ws.CompressionDisabled, ws.CompressionContextTakeover} {
		conn, header := s.OpenViaSocket(n, fixture.Offer("other", "chat"), func(o *ws.DialOptions) { o.CompressionMode = mode })
		if compressed := header.Get("Sec-Websocket-Extensions") != ""; conn.Subprotocol() != "chat" || compressed != (mode != ws.CompressionDisabled) {
			t.Errorf("negotiated %v", header)
		}
		if mode == ws.CompressionDisabled {
			time.Sleep(20 * time.Minute)
		}
		fixture.WantEcho(t, conn, ws.MessageBinary, bytes.Repeat([]byte{0, 0xff, 7}, 500_000))
		_ = conn.Write(t.Context(), ws.MessageText, []byte("bye"))
		if _, _, err := conn.Read(t.Context()); !errors.Is(err, ws.CloseError{Code: 4001, Reason: "asked to"}) {
			t.Errorf("the socket ended with %v", err)
		}
	}
}

func TestViaCarriesAWebSocket(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		checkSocket(t, fixture.NewEchoStage(t, s.Fleet), s.Node)
		time.Sleep(time.Second)
		s.WantJobs("completed, completed")
		s.WantSeries(`route_open_sockets{route="api"} 0`)
	}, socketRoute)
}

// socketOwner returns the node of a pair that owns anonymous sockets, and the other one.
func socketOwner(s fixture.WSStage, r *fixture.Cluster) (owner, other *nodetest.Node) {
	conn, header := s.OpenViaSocket(r.Nodes[0])
	if conn.CloseNow(); header.Get("X-Aquifer-Cluster-Owner") == r.Nodes[0].Name {
		return r.Nodes[0], r.Nodes[1]
	}
	return r.Nodes[1], r.Nodes[0]
}

func TestViaCarriesAWebSocketToItsOwner(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		s := fixture.NewEchoStage(t, r.Fleet)
		owner, other := socketOwner(s, r)
		checkSocket(t, s, other)
		conn, _ := s.OpenViaSocket(other)
		const gauge = "aquifer_route_open_sockets"
		if time.Sleep(time.Second); owner.Gauge(gauge) != 1 || other.Gauge(gauge) != 0 {
			t.Errorf("the owner has %v sockets, and the other node %v", owner.Gauge(gauge), other.Gauge(gauge))
		}
		other.Stop()
		if _, _, err := conn.Read(t.Context()); !errors.Is(err, io.EOF) {
			t.Errorf("the socket ended with %v", err)
		}
		if time.Sleep(time.Second); owner.Gauge(gauge) != 0 {
			t.Error("the owner has kept the socket")
		}
	}, socketRoute)
}

func TestViaRetriesAThrottledHandshakeAndRelaysARefusal(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		b := fixture.NewWSStage(t, s.Fleet)
		b.Respond(http.Header{"Retry-After": {"3"}}, func(w http.ResponseWriter, _ *http.Request) {
			b.Respond(nil, fixture.EchoSocket)
			w.WriteHeader(http.StatusTooManyRequests)
		})
		b.OpenViaSocket(s.Node)
		if times := b.Times(); len(times) != 2 || times[1].Sub(times[0]) < 3*time.Second {
			t.Errorf("the handshakes came at %v", times)
		}
		b.Respond(http.Header{"Www-Authenticate": {"Bearer"}}, func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, "expired", http.StatusUnauthorized)
		})
		_, resp := b.ViaSocket(t.Context(), s.Node)
		if resp.Status != 401 || resp.Body != "expired\n" || resp.Header.Get("Www-Authenticate") != "Bearer" || len(b.Times()) != 3 {
			t.Errorf("got %+v after %d handshakes", resp, len(b.Times()))
		}
	}, socketRoute)
}

func TestViaPacesAThousandHandshakes(t *testing.T) {
	const clients, rps = 1000, 50
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		b := fixture.NewEchoStage(t, s.Fleet)
		var wg sync.WaitGroup
		for range clients {
			wg.Go(func() {
				if conn, resp := b.ViaSocket(t.Context(), s.Node); conn == nil {
					t.Errorf("got %+v", resp)
				}
			})
		}
		wg.Wait()
		times := b.Times()
		for i := range times[:len(times)-rps-rps/10] {
			if took := times[i+rps+rps/10].Sub(times[i]); took < time.Second {
				t.Fatalf("%d handshakes came within %v, from number %d", rps+rps/10+1, took, i)
			}
		}
		if took := times[len(times)-1].Sub(times[0]); len(times) != clients || took > clients/rps*time.Second*11/10 {
			t.Errorf("%d handshakes took %v", len(times), took)
		}
		if keys := s.RouteKeys(""); len(keys) != 1 || keys[0].OpenSockets != clients || keys[0].InFlight != 0 {
			t.Errorf("GET /routes has %d keys, the first is %+v", len(keys), keys[0])
		}
	}, socketRoute, fixture.Takes(rps, 2))
}

func TestViaLimitsOpenSockets(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		b := fixture.NewEchoStage(t, s.Fleet)
		conn, _ := b.OpenViaSocket(s.Node)
		if _, resp := b.ViaSocket(t.Context(), s.Node); resp.Status != 429 || !strings.Contains(resp.Body, `"route_sockets"`) || len(b.Times()) != 1 {
			t.Errorf("got %+v", resp)
		}
		conn.CloseNow()
		time.Sleep(time.Second)
		b.OpenViaSocket(s.Node)
	}, socketRoute, func(c *node.Config) { c.WebSocket.MaxClientConnections = 1 })
}

func TestViaNeverReplaysAHandshake(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		b := fixture.NewEchoStage(t, s.Fleet)
		for range 2 {
			conn, _ := b.OpenViaSocket(s.Node, fixture.WSHeader("Idempotency-Key", "k"), fixture.WSHeader("Prefer", "respond-async"), fixture.WSHeader("X-Stainless-Retry-Count", "1"))
			conn.CloseNow()
		}
		s.WantJobs("completed, completed")
	}, socketRoute)
}

func TestViaClosesASocketWhoseClientLeftDuringTheHandshake(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		b, ended := fixture.NewWSStage(t, s.Fleet), make(chan struct{})
		b.Respond(nil, func(w http.ResponseWriter, r *http.Request) {
			time.Sleep(time.Second)
			fixture.EchoSocket(w, r)
			close(ended)
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second/2)
		defer cancel()
		b.ViaSocket(ctx, s.Node)
		select {
		case <-ended:
		case <-time.After(2 * time.Second):
			t.Error("the backend's connection is still open")
		}
		s.WantJobs("failed cancelled")
	}, socketRoute)
}

func TestViaPassesOnAHalfCloseAndBoundsIt(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		fixture.NewWSStage(t, s.Fleet).Respond(nil, func(w http.ResponseWriter, _ *http.Request) {
			conn, _, _ := http.NewResponseController(w).Hijack()
			context.AfterFunc(t.Context(), func() { conn.Close() })
			fmt.Fprint(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\nfirst,")
			all, _ := io.ReadAll(conn)
			fmt.Fprintf(conn, "got %s", all)
		})
		conn, err := s.Net.Machine("client.test").Process().Dial(t.Context(), "tcp", s.Node.Machine.Name()+":80")
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		fmt.Fprint(conn, "GET /via/api/ HTTP/1.1\r\nHost: one\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\nearly,")
		time.Sleep(time.Second)
		fmt.Fprint(conn, "late")
		_ = conn.(interface{ CloseWrite() error }).CloseWrite()
		start := time.Now()
		if all, err := io.ReadAll(conn); err != nil || !strings.HasSuffix(string(all), "\r\n\r\nfirst,got early,late") || time.Since(start) != 30*time.Second {
			t.Errorf("got %q and %v after %v", all, err, time.Since(start))
		}
	}, socketRoute)
}

func TestViaClosesSocketsAfterTheDrainGrace(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		b := fixture.NewEchoStage(t, s.Fleet)
		conn, _ := b.OpenViaSocket(s.Node)
		start := time.Now()
		s.Node.Leave()
		time.Sleep(4 * time.Second)
		fixture.WantEcho(t, conn, ws.MessageText, []byte("still open"))
		if _, resp := b.ViaSocket(t.Context(), s.Node); resp.Status != 503 {
			t.Errorf("a new handshake got %+v", resp)
		}
		if _, _, err := conn.Read(t.Context()); !errors.Is(err, io.EOF) || time.Since(start) != 5*time.Second {
			t.Errorf("the socket ended with %v after %v", err, time.Since(start))
		}
		if took := s.Node.Left(start); took > 6*time.Second {
			t.Errorf("the shutdown took %v", took)
		}
	}, socketRoute)
}

func TestViaChecksABrowsersHandshakeAndHidesItsCredentials(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		b, seen := fixture.NewWSStage(t, s.Fleet), make(chan http.Header, 2)
		b.Respond(nil, func(w http.ResponseWriter, r *http.Request) { seen <- maps.Clone(r.Header); fixture.EchoSocket(w, r) })
		token, allowed := protocol.TokenSubprotocolPrefix+base64.RawURLEncoding.EncodeToString([]byte(fixture.APIToken)), fixture.WSHeader("Origin", "https://app.test")
		if _, resp := b.ViaSocket(t.Context(), s.Node, allowed); resp.Status != 401 {
			t.Errorf("without a token: %+v", resp)
		}
		if _, resp := b.ViaSocket(t.Context(), s.Node, fixture.Offer(token), fixture.WSHeader("Origin", "https://other.test")); resp.Status != 403 {
			t.Errorf("from another origin: %+v", resp)
		}
		if conn, _ := b.OpenViaSocket(s.Node, allowed, fixture.Offer(token)); conn.Subprotocol() != token || (<-seen)["Sec-Websocket-Protocol"] != nil {
			t.Errorf("with only the token, the client got %q, or the backend was offered a subprotocol", conn.Subprotocol())
		}
		conn, header := b.OpenViaSocket(s.Node, allowed, fixture.Offer("chat", token, "api-key.sk-secret"))
		if got := (<-seen)["Sec-Websocket-Protocol"]; conn.Subprotocol() != "chat" || !slices.Equal(got, []string{"chat, api-key.sk-secret"}) {
			t.Errorf("the client got %q, and the backend %q", conn.Subprotocol(), got)
		}
		status, _, job := s.Send(http.MethodGet, "/jobs/"+header.Get("X-Aqueduct-Job-Id"), nil, map[string]string{"X-Aqueduct-Token": fixture.APIToken})
		if status != 200 || strings.Contains(job, "sk-secret") {
			t.Errorf("the job is %d %s", status, job)
		}
	}, socketRoute, fixture.RequiresToken, func(c *node.Config) { c.Browsers.AllowedOrigins = []string{"https://app.test"} })
}
