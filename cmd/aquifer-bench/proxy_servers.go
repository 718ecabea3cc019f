package main

import (
	"context"
	"io"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strconv"
)

// proxyTargetCmd is the target of the proxy command.
type proxyTargetCmd struct {
	Listen string `required:"" help:"host:port to listen on."`
}

// Run serves until ctx ends. POST /small returns a short JSON object, and POST /bytes/N returns N bytes in chunks.
func (c *proxyTargetCmd) Run(ctx context.Context) error {
	mux, block := http.NewServeMux(), make([]byte, 32<<10)
	mux.HandleFunc("POST /small", func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body) // a real target reads the request before it responds
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, smallResponse) // the client checks what arrives
	})
	mux.HandleFunc("POST /bytes/{n}", func(w http.ResponseWriter, r *http.Request) {
		left, err := strconv.Atoi(r.PathValue("n"))
		for ; left > 0 && err == nil; left -= len(block) {
			_, err = w.Write(block[:min(left, len(block))])
		}
	})
	return serveWithReady(ctx, c.Listen, mux)
}

const smallResponse = `{"ok":true}`

// reverseProxyCmd is the baseline of the proxy and route commands: the standard library's reverse proxy, which stores nothing.
type reverseProxyCmd struct {
	Listen string `required:"" help:"host:port to listen on."`
	Target string `required:"" help:"host:port of the target."`
	HTTP2  bool   `name:"http2" help:"Call the target with TLS and HTTP/2."`
}

// Run serves until ctx ends.
func (c *reverseProxyCmd) Run(ctx context.Context) error {
	target := &url.URL{Scheme: "http", Host: c.Target}
	if c.HTTP2 {
		target.Scheme = "https"
	}
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.Transport = &http.Transport{MaxIdleConnsPerHost: 1024}
	mux := http.NewServeMux()
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		// The server would close the request's body at the first event. That can precede the transport's last read, and cut the stream.
		_ = http.NewResponseController(w).EnableFullDuplex() // the server's own writer supports it
		proxy.ServeHTTP(w, r)
	})
	return serveWithReady(ctx, c.Listen, mux)
}
