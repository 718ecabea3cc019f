package forwarded

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
)

func requestFrom(t *testing.T, socket string, forwardedFor ...string) (*Conn, *http.Request) {
	c := new(Conn)
	r := httptest.NewRequestWithContext(c.Attach(t.Context()), http.MethodGet, "/", http.NoBody)
	r.RemoteAddr, r.Header["X-Forwarded-For"] = socket, forwardedFor
	return c, r
}

func TestVisitorIsTheLastUntrustedAddress(t *testing.T) {
	for _, tt := range []struct {
		trusted, socket string
		lines           []string
		want            string
	}{
		{"", "127.0.0.1:1", []string{"6.6.6.6, 1.2.3.4"}, "1.2.3.4"},
		{"", "[::1]:1", nil, "::1"},
		{"", "10.0.0.1:1", []string{"1.2.3.4"}, "10.0.0.1"},
		{"", "pipe", []string{"1.2.3.4"}, "unknown"},
		{"none", "127.0.0.1:1", []string{"1.2.3.4"}, "127.0.0.1"},
		{"10.0.0.1", "127.0.0.1:1", []string{"1.2.3.4"}, "127.0.0.1"},
		{"10.0.0.0/8", "[::ffff:10.0.0.1]:1", []string{"6.6.6.6", "1.2.3.4:80,10.0.0.3", "10.0.0.2"}, "1.2.3.4"},
		{"10.0.0.0/8", "10.0.0.1:1", []string{"10.0.0.3, 10.0.0.2"}, "10.0.0.3"},
		{"10.0.0.0/8", "10.0.0.1:1", []string{"6.6.6.6, unknown, 10.0.0.2"}, "10.0.0.2"},
		{"", "[::1]:1", []string{"[2001:db8:1:2:3::4]:80"}, "2001:db8:1:2::"},
		{"", "[2001:db8:1:2::9]:1", nil, "2001:db8:1:2::"},
		{"", "[fd7a::9]:1", nil, "fd7a::9"},
		{"", "[64:ff9b::102:304]:1", nil, "64:ff9b::102:304"},
	} {
		p, _ := ParseProxies(tt.trusted)
		_, r := requestFrom(t, tt.socket, tt.lines...)
		if got := p.Visitor(r); got != "ip-"+tt.want {
			t.Errorf("%+v: got %s", tt, got)
		}
	}
}

func TestOnlyAForwardedVisitorsIDAllocates(t *testing.T) {
	p, _ := ParseProxies("10.0.0.1")
	for socket, want := range map[string]float64{"10.0.0.1:1": 1, "10.0.0.2:1": 0} {
		c, r := requestFrom(t, socket, "1.2.3.4")
		var u Unlisted
		got := testing.AllocsPerRun(100, func() {
			u.Observe(p, c, r)
			p.CorrectOrigin(c, r)
			c.Mark(r)
			p.Visitor(r)
		})
		if got > want {
			t.Errorf("from %s: %v allocations, want %v", socket, got, want)
		}
	}
}

func TestUnlistedProxyIsReportedOnce(t *testing.T) {
	var u Unlisted
	var reported []string
	for i := range 100 {
		client := fmt.Sprint("1.2.3.", i)
		for _, hop := range [][2]string{{"127.0.0.1:1", client}, {"10.0.0.1:1", "1.2.3.4"}, {"10.0.0.2:1", client}} {
			c, r := requestFrom(t, hop[0], hop[1])
			if proxy, found := u.Observe(Proxies{}, c, r); found {
				reported = append(reported, proxy.String())
			}
		}
	}
	if fmt.Sprint(reported) != "[10.0.0.2]" {
		t.Errorf("got %v", reported)
	}
}
