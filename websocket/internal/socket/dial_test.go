package socket

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

var options = Options{MaxMessageBytes: 1 << 20, PingInterval: time.Hour}

func TestServerCertificateIsVerified(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if conn, err := Accept(w, r, options); err == nil {
			conn.Monitor(func() {}, func() {})
			conn.SendMore(&protocol.Envelope{MessageID: "held"})
			conn.Close(4000, "") // the close frame flushes it
		}
	}))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	url, d := "wss://"+server.Listener.Addr().String()+"/?token=secret", Dialer{Options: options, DialContext: new(net.Dialer).DialContext}

	_, _, err := d.Dial(t.Context(), url, nil)
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); !ok || strings.Contains(err.Error(), "secret") {
		t.Fatalf("with an unknown authority the error is %v", err)
	}
	d.TLS = server.Client().Transport.(*http.Transport).TLSClientConfig
	conn, _, err := d.Dial(t.Context(), url, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Abort()
	var got string
	for err == nil {
		err = conn.Read(nil, func(_ websocket.MessageType, data []byte) { got += string(data) })
	}
	if got != `{"message_id":"held"}` || websocket.CloseStatus(err) != 4000 {
		t.Errorf("read %s and then %v", got, err)
	}
}

func TestHandshakeEndsWhateverTheServerSends(t *testing.T) {
	for response, wantStatus := range map[string]int{
		"":             0,
		"not HTTP\r\n": 0,
		"HTTP/1.1 101 Switching Protocols\r\nX: " + strings.Repeat("x", maxResponseBytes) + "\r\n\r\n": 0,
		"HTTP/1.1 503 Busy\r\nContent-Length: 100\r\n\r\nthe body never ends":                          503,
		"HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.1 429 Later\r\nContent-Length: 0\r\n\r\n":              429,
	} {
		synctest.Test(t, func(t *testing.T) {
			client, server := net.Pipe()
			go io.Copy(io.Discard, server)
			go io.WriteString(server, response)
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			d := Dialer{Options: options, DialContext: func(context.Context, string, string) (net.Conn, error) { return client, nil }}
			_, resp, err := d.Dial(ctx, "ws://backend.test", nil)
			status := 0
			if resp != nil {
				status = resp.StatusCode
			}
			if err == nil || status != wantStatus {
				t.Errorf("%.40q: got status %d and %v, want %d and an error", response, status, err, wantStatus)
			}
		})
	}
}
