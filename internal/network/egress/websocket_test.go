package egress

import (
	"context"
	"crypto/tls"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
)

// upgradeOrProto echoes the bytes after a WebSocket handshake. It responds to any other request with its protocol.
func upgradeOrProto(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("Upgrade") != "websocket" {
		_, _ = io.WriteString(w, r.Proto)
		return
	}
	c, _, _ := http.NewResponseController(w).Hijack()
	defer c.Close()
	_, _ = io.WriteString(c, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
	_, _ = io.Copy(c, c)
}

func wantWebSocket(t *testing.T, c *Client, address string) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	resp, err := c.Do(ctx, Request{Method: "GET", URL: address, WebSocket: true})
	if cancel(); err != nil { // the socket outlives the context
		t.Fatal(err)
	}
	defer resp.Body.Close()
	socket, got := resp.Body.(io.ReadWriter), make([]byte, 4)
	_, _ = io.WriteString(socket, "ping")
	if _, err := io.ReadFull(socket, got); err != nil || string(got) != "ping" {
		t.Errorf("%s: got %q, %v", address, got, err)
	}
}

func TestWebSocketUsesHTTP1AtAnHTTP2Host(t *testing.T) {
	target := httptest.NewUnstartedServer(http.HandlerFunc(upgradeOrProto))
	target.EnableHTTP2 = true
	target.StartTLS()
	t.Cleanup(target.Close)
	trusted := &tls.Config{RootCAs: target.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs}
	c := client(t, Config{TLS: trusted})
	for range 2 {
		wantWebSocket(t, c, target.URL)
		if _, body, err := fetch(t.Context(), c, request("GET", target.URL, "")); err != nil || body != "HTTP/2.0" {
			t.Errorf("an ordinary request got %q, %v", body, err)
		}
	}
	guarded := client(t, Config{TLS: trusted, Public: true})
	if _, _, err := fetch(t.Context(), guarded, Request{Method: "GET", URL: target.URL, WebSocket: true}); failure(t, err).Cause != Blocked {
		t.Errorf("got %v, want the guard to block the handshake", err)
	}
}

func TestWebSocketIsTunnelledThroughTheProxy(t *testing.T) {
	target := httptest.NewServer(http.HandlerFunc(upgradeOrProto))
	t.Cleanup(target.Close)
	proxy := &url.URL{Scheme: "http", Host: testProxy(t, target.Listener.Addr()), User: url.UserPassword("ada", "pw")}
	wantWebSocket(t, client(t, Config{Proxy: func(*url.URL) *url.URL { return proxy }}), "http://backend.test/socket")
}

func TestWebSocketHandshakeHasTheStandardSpelling(t *testing.T) {
	target := httptest.NewServer(http.HandlerFunc(upgradeOrProto))
	t.Cleanup(target.Close)
	resp, err := client(t, Config{}).Do(t.Context(), Request{Method: "GET", URL: target.URL, WebSocket: true, KeepSpelling: true})
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	resp.Header.Set("Sec-WebSocket-Accept", "x")
	httpcopy.Respell(resp.Header, &http.Request{ProtoMajor: 1})
	var head strings.Builder
	if err := resp.Header.Write(&head); err != nil || head.String() != "Connection: Upgrade\r\nSec-WebSocket-Accept: x\r\nUpgrade: websocket\r\n" {
		t.Errorf("got %q, %v", &head, err)
	}
}
