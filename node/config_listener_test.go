package node

import (
	"net"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/logbook"
)

func TestBadTLSAndProxySettings(t *testing.T) {
	const files = "AQUIFER_TLS_CERT_FILE=missing.pem AQUIFER_TLS_KEY_FILE=missing.pem"
	for environ, want := range map[string]string{
		"AQUIFER_TLS_CERT_FILE=c.pem": "AQUIFER_TLS_KEY_FILE: required",
		files:                         "open missing.pem",
		files + " AQUIFER_CLUSTER_ENABLED=true AQUIFER_CLUSTER_SELF_ADDR=http://a.test": "must be an https URL",
		"AQUIFER_EGRESS_PROXY=true":                               "requires HTTPS_PROXY or HTTP_PROXY",
		"AQUIFER_EGRESS_PROXY=true HTTPS_PROXY=socks5://p.test:1": "HTTPS_PROXY must be http://",
	} {
		if _, _, err := FromEnv(strings.Fields(environ), "host-1"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", environ, err, want)
		}
	}
}

func TestOnlyAnOpenPortWithoutTokensWarns(t *testing.T) {
	for _, c := range []struct {
		ip     net.IP
		tokens []string
		want   int
	}{{net.IPv6zero, nil, 1}, {net.IPv6loopback, nil, 0}, {net.IPv6zero, []string{"a-token"}, 0}} {
		var log logbook.Book
		n := &Node{cfg: Config{Auth: AuthConfig{APITokens: c.tokens}}, deps: Deps{Logger: log.Logger()}, addr: &net.TCPAddr{IP: c.ip}}
		if n.warnIfExposed(); len(log.Lines()) != c.want {
			t.Errorf("%v with the tokens %q logs %q", c.ip, c.tokens, log.Lines())
		}
	}
}
