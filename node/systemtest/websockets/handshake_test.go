package websockets_test

import (
	"encoding/json"
	"net/http"
	"strconv"
	"strings"
	"testing"

	ws "github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
	"github.com/aquifer-fleet/aquifer/websocket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

func wsHealth(s fixture.WSStage, base string) *websocket.Health {
	s.T.Helper()
	resp, err := (&http.Client{Transport: s.Transport}).Get(base + "/health")
	if err != nil {
		s.T.Fatal(err)
	}
	defer resp.Body.Close()
	var health struct{ WebSocket *websocket.Health }
	if err := json.NewDecoder(resp.Body).Decode(&health); err != nil {
		s.T.Fatal(err)
	}
	return health.WebSocket
}

func TestWebSocketHandshakeNamesWhatIsWrong(t *testing.T) {
	allow := func(c *node.Config) { c.AllowedURLDomains = []string{"backend.test"} }
	fixture.RunWS(t, allow, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		for query, text := range map[string]string{
			"":                                       "session_id is required",
			"session_id=" + strings.Repeat("s", 257): "at most 256 bytes, got 257",
			"session_id=a%0Ab":                       "no control characters",
			"session_id=a+":                          "no surrounding spaces",
			"session_id=%zz":                         "well-formed",
			"session_id=s&after=7":                   "after: a cursor must be",
			"session_id=s&epoch=x":                   "epoch must be",
			"session_id=s&on_gap=skip":               "on_gap must be",
		} {
			s.Rejected(n.URL(), query, 400, text)
		}
		for url, text := range map[string]string{
			"": "is required", "http://backend.test": "absolute ws://", "/path": "absolute ws://", "ws://a b": "cannot be parsed",
			"ws://elsewhere.test": "allowed host", "ws://backend.test@elsewhere.test": "allowed host",
		} {
			s.Rejected(n.URL(), "session_id=s", 400, text, fixture.WSHeader(protocol.HeaderUpstreamURL, url))
		}
		s.Rejected(n.URL(), "", 400, "must include aqueduct.v1", func(o *ws.DialOptions) { o.Subprotocols = nil })
		if files, _ := n.Disk.FS().List("/data/aquifer.db/websocket"); len(files) > 0 || len(s.Times()) > 0 {
			t.Errorf("rejected handshakes left the files %v and %d backend handshakes", files, len(s.Times()))
		}
	})
}

func TestWebSocketNeedsAnUpgradeOverHTTP1(t *testing.T) {
	fixture.RunWS(t, nil, func(t *testing.T, f *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		h2 := f.Transport("h2.test").(*http.Transport)
		h2.Protocols = new(http.Protocols)
		h2.Protocols.SetUnencryptedHTTP2(true)
		for _, transport := range []http.RoundTripper{s.Transport, h2} {
			resp, err := (&http.Client{Transport: transport}).Get(n.URL() + "/websocket?session_id=s")
			if err != nil || resp.StatusCode != 426 {
				t.Fatalf("got %+v (%v), want 426", resp, err)
			}
			resp.Body.Close()
		}
	})
}

func TestWebSocketCanBeDisabled(t *testing.T) {
	fixture.RunWS(t, func(c *node.Config) { c.WebSocket.Enabled = false }, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		s.Rejected(n.URL(), "session_id=s", 404, `"error"`)
		if h := wsHealth(s, n.URL()); h != nil {
			t.Errorf("health shows %+v", h)
		}
	})
}

func TestWebSocketForwardsEndToEndHeaders(t *testing.T) {
	fixture.RunWS(t, nil, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		_, backend := s.Open(n.URL(), "session_id=s%2F1", fixture.WSHeader("Authorization", "Bearer t"), fixture.WSHeader("Origin", "https://any.test"),
			fixture.WSHeader("X-Aquifer-Peer", "x"), fixture.WSHeader(protocol.HeaderSessionID, "forged"), fixture.WSHeader("Proxy-Authorization", "x"),
			fixture.WSHeader("Keep-Alive", "x"), func(o *ws.DialOptions) { o.CompressionMode = ws.CompressionContextTakeover })
		for name, want := range map[string]string{
			"Authorization": "Bearer t", "Origin": "https://any.test", protocol.HeaderSessionID: "s/1", "Sec-WebSocket-Protocol": "aqueduct.v1",
			protocol.HeaderUpstreamURL: "", "X-Aquifer-Peer": "", "Proxy-Authorization": "", "Keep-Alive": "", "Sec-WebSocket-Extensions": "",
		} {
			if got := strings.Join(backend.Header.Values(name), ","); got != want {
				t.Errorf("%s is %q, want %q", name, got, want)
			}
		}
	})
}

func TestWebSocketDefaultBackendIsForAllowedOrigins(t *testing.T) {
	fixture.RunWS(t, func(c *node.Config) {
		c.WebSocket.DefaultUpstream, c.WebSocket.AllowedOrigins = "ws://backend.test/", []string{"https://app.test"}
	}, func(_ *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		unnamed := fixture.WSHeader(protocol.HeaderUpstreamURL, "")
		for i, origin := range []string{"", n.URL(), n.URL() + ":80", "https://app.test"} {
			s.Open(n.URL(), "session_id="+strconv.Itoa(i), unnamed, fixture.WSHeader("Origin", origin))
		}
		for _, origin := range []string{"https://other.test", "http://app.test", "null", n.URL() + ":81"} {
			s.Rejected(n.URL(), "session_id=s", 403, "may not use the default backend", unnamed, fixture.WSHeader("Origin", origin))
		}
		s.Open(n.URL(), "session_id=s", fixture.WSHeader("Origin", "https://other.test"))
	})
}

func TestWebSocketBackendIsGuarded(t *testing.T) {
	fixture.RunWS(t, func(c *node.Config) { c.Egress = "public" }, func(t *testing.T, f *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		f.Net.MachineAt("private.test", "10.1.2.3") // on the in-memory network
		client := s.Dial(n.URL(), "session_id=s", fixture.WSHeader(protocol.HeaderUpstreamURL, "ws://10.1.2.3/"))
		client.Until("backend_blocked")
		client.ExpectClose(1000)
	})
}

func TestWebSocketIsRejectedOverTheMemoryAndDiskLimits(t *testing.T) {
	for reason, edit := range map[string]func(*node.Config){
		"memory": func(c *node.Config) { c.MemoryLimitMB = 1 }, "db_size": func(c *node.Config) { c.DBMaxBytes = 1 },
	} {
		fixture.RunWS(t, edit, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
			if resp := s.Rejected(n.URL(), "session_id=s", 429, `"limit_reason":"`+reason); resp.Header.Get("Retry-After") != "5" {
				t.Errorf("the header is %v", resp.Header)
			}
		})
	}
}
