package node

import (
	"cmp"
	"errors"
	"net/url"
	"strings"

	"golang.org/x/net/http/httpproxy"
)

// OutboundProxyConfig configures the HTTP proxy for requests to targets and webhook receivers.
type OutboundProxyConfig struct {
	Enabled bool   `section:"Outbound proxy" env:"AQUIFER_EGRESS_PROXY" envDefault:"false" doc:"Sends requests to targets and webhook receivers through HTTPS_PROXY and HTTP_PROXY. The egress guard then cannot check what a name resolves to. See docs/operate/security.md."`
	HTTPS   string `env:"HTTPS_PROXY" default:"https_proxy" unit:"URL" secret:"url" doc:"Proxy for https URLs and WebSocket backends, as http://[user:password@]host[:port]."`
	HTTP    string `env:"HTTP_PROXY" default:"http_proxy" unit:"URL" secret:"url" doc:"Proxy for http URLs."`
	Exclude string `env:"NO_PROXY" default:"no_proxy" doc:"Comma-separated domains, addresses and CIDRs that the node reaches directly. Loopback addresses never use a proxy."`
}

// complete fills in the lower-case variables, which many systems set instead.
func (c *OutboundProxyConfig) complete(vars map[string]string) {
	c.HTTPS, c.HTTP, c.Exclude = cmp.Or(c.HTTPS, vars["https_proxy"]), cmp.Or(c.HTTP, vars["http_proxy"]), cmp.Or(c.Exclude, vars["no_proxy"])
}

func (c OutboundProxyConfig) problems() (list []Problem) {
	if !c.Enabled {
		return nil
	}
	if c.HTTPS == "" && c.HTTP == "" {
		return []Problem{{Name: "AQUIFER_EGRESS_PROXY", Err: errors.New("requires HTTPS_PROXY or HTTP_PROXY")}}
	}
	check := func(name, value string) {
		u, err := url.Parse("http://" + strings.TrimPrefix(value, "http://"))
		if value != "" && (err != nil || u.Hostname() == "" || !validPort(u) || len(u.Path) > 1) {
			list = append(list, Problem{Name: name, Rule: "http://[user:password@]host[:port]", Value: shownURL(value)})
		}
	}
	check("HTTPS_PROXY", c.HTTPS)
	check("HTTP_PROXY", c.HTTP)
	return list
}

// selector returns the function for egress.Config.Proxy, or nil if the proxy is off.
func (c OutboundProxyConfig) selector() func(*url.URL) *url.URL {
	if !c.Enabled {
		return nil
	}
	proxyFor := (&httpproxy.Config{HTTPSProxy: c.HTTPS, HTTPProxy: c.HTTP, NoProxy: c.Exclude}).ProxyFunc()
	return func(destination *url.URL) *url.URL {
		proxy, _ := proxyFor(destination) // fails only under CGI
		return proxy
	}
}
