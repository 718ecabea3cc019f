package loopback_test

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"

	ws "github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/internal/network/cafile/catest"
	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// privateServers are HTTPS servers with a certificate of one private authority.
type privateServers struct {
	t         *testing.T
	authority catest.Authority
	reached   sync.Map // the roles of the servers that have got a request
	roles     []string
}

// url starts the server of a role.
func (p *privateServers) url(role string) string {
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { p.reached.Store(role, true) }))
	s.TLS = &tls.Config{Certificates: []tls.Certificate{p.authority.Certificate}}
	s.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	s.StartTLS()
	p.t.Cleanup(s.Close)
	p.roles = append(p.roles, role)
	return s.URL
}

// openSession makes a WebSocket handshake at a node.
func openSession(t *testing.T, via *http.Client, url, backend string) error {
	t.Helper()
	header := make(http.Header)
	header.Set(protocol.HeaderUpstreamURL, strings.Replace(backend, "https", "wss", 1))
	options := &ws.DialOptions{HTTPClient: via, Subprotocols: []string{protocol.Subprotocol}, HTTPHeader: header}
	conn, _, err := ws.Dial(t.Context(), url, options)
	if err == nil {
		t.Cleanup(func() { conn.CloseNow() })
	}
	return err
}

// addAuthority adds a to a file, and reloads the nodes.
func addAuthority(t *testing.T, path string, a catest.Authority, nodes ...*node.Node) {
	t.Helper()
	catest.Write(t, path, catest.New(t).PEM+a.PEM)
	for _, n := range nodes {
		if err := n.Reload(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestEveryClientTrustsAnAuthorityThatAReloadAdds(t *testing.T) {
	p := &privateServers{t: t, authority: catest.New(t)}
	file := catest.File(t, catest.New(t).PEM)
	n := runConfig(t, mustConfig(t, "AQUIFER_LISTEN=127.0.0.1:0", "AQUIFER_SHUTDOWN_QUIESCE_MS=0", "SSL_CERT_FILE="+file,
		"AQUIFER_SHUTDOWN_TIMEOUT_SECONDS=1", "AQUIFER_PEER_SECRET=a-long-secret-of-the-peers",
		"AQUIFER_REGISTRY_URL="+p.url("control plane"), "AQUIFER_REGISTRY_INTERVAL_SECONDS=1",
		"AQUIFER_REGION=here", "AQUIFER_REGIONS=there="+p.url("region"), "AQUIFER_FLY_POLL_INTERVAL_SECONDS=1",
		"OTEL_EXPORTER_OTLP_ENDPOINT="+p.url("collector")))
	addAuthority(t, file, p.authority, n)
	job := client.Submission{UserID: "u", IdempotentKey: "k", Method: "GET", URL: p.url("target"), WebhookURL: p.url("receiver")}
	if _, err := n.Client().Submit(t.Context(), job); err != nil {
		t.Fatal(err)
	}
	_ = openSession(t, nil, "http://"+n.Addr().String()+"/websocket?session_id=s", p.url("backend")) // it does not upgrade
	valkeytest.Until(t, func() error {
		for _, role := range p.roles {
			if _, ok := p.reached.Load(role); !ok {
				return fmt.Errorf("the %s has got no request", role)
			}
		}
		return nil
	})
}

func TestMembersTrustAnAuthorityThatAReloadAdds(t *testing.T) {
	p := &privateServers{t: t, authority: catest.New(t)}
	file, own := catest.File(t, catest.New(t).PEM), catest.File(t, p.authority.PEM+p.authority.KeyPEM)
	addresses := []string{fmt.Sprint("127.0.0.1:", valkeytest.FreePort(t)), fmt.Sprint("127.0.0.1:", valkeytest.FreePort(t))}
	var nodes []*node.Node
	for i, address := range addresses {
		nodes = append(nodes, runConfig(t, mustConfig(t, "AQUIFER_LISTEN="+address, "AQUIFER_SHUTDOWN_QUIESCE_MS=0",
			"AQUIFER_SHUTDOWN_TIMEOUT_SECONDS=1", "AQUIFER_PEER_SECRET=a-long-secret-of-the-peers", "SSL_CERT_FILE="+file,
			"AQUIFER_TLS_CERT_FILE="+own, "AQUIFER_TLS_KEY_FILE="+own, "AQUIFER_CLUSTER_ENABLED=true",
			fmt.Sprint("AQUIFER_CLUSTER_SELF_ID=n", i), "AQUIFER_CLUSTER_SELF_ADDR=https://"+address,
			"AQUIFER_CLUSTER_MEMBERS=n0=https://"+addresses[0]+",n1=https://"+addresses[1])))
	}
	addAuthority(t, file, p.authority, nodes...)
	roots := x509.NewCertPool()
	roots.AddCert(p.authority.Certificate.Leaf)
	via := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}}
	backend := p.url("backend")
	for _, address := range addresses { // one of them bridges the session to the other
		valkeytest.Until(t, func() error {
			resp, err := via.Get("https://" + address + "/ready")
			if err != nil {
				return err
			}
			if resp.Body.Close(); resp.StatusCode != http.StatusOK {
				return fmt.Errorf("%s is not ready", address)
			}
			return openSession(t, via, "https://"+address+"/websocket?session_id=s", backend)
		})
	}
}

func TestValkeyLinksTrustAnAuthorityThatAReloadAdds(t *testing.T) {
	for _, setting := range []string{"AQUIFER_VALKEY_CA_FILE", "SSL_CERT_FILE"} {
		a := catest.New(t)
		port := strconv.Itoa(valkeytest.FreePort(t))
		server := valkeytest.Start(t, "--tls-port", port, "--tls-auth-clients", "no",
			"--tls-cert-file", catest.File(t, a.PEM), "--tls-key-file", catest.File(t, a.KeyPEM))
		file := catest.File(t, catest.New(t).PEM)
		n := runConfig(t, mustConfig(t, "AQUIFER_LISTEN=127.0.0.1:0", "AQUIFER_SHUTDOWN_QUIESCE_MS=0", setting+"="+file,
			"AQUIFER_SHUTDOWN_TIMEOUT_SECONDS=1", "AQUIFER_VALKEY_URL=rediss://127.0.0.1:"+port,
			"AQUIFER_REMOTE_IDEMPOTENCY_ENABLED=true", "AQUIFER_REMOTE_IDEMPOTENCY_TIMEOUT_MS=10000"))
		addAuthority(t, file, a, n)
		job := client.Submission{UserID: "u", IdempotentKey: "k", Method: "GET", URL: "http://127.0.0.1:1"}
		if _, err := n.Client().Submit(t.Context(), job); err != nil {
			t.Fatal(err)
		}
		until(t, "job_id", func() string { return server.Get(entryKey("k")) })
	}
}
