package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/port"
	"github.com/aquifer-fleet/aquifer/node/client"
)

// routeRig is the mock target and one contender in front of it.
type routeRig struct {
	servers     rig
	certificate string      // empty without --http2
	upstream    string      // host:port at which a proxy calls the target
	proxy       *dispatcher // the target itself for direct calls
}

// measure runs a workload once, in an empty rig.
func (c *routeCmd) measure(ctx context.Context, servers rig, w routeWorkload, who string) (s routeSample, err error) {
	r := routeRig{servers: servers}
	g, isGateway := gateways[who]
	l := &routeLoad{routeWorkload: w, clients: c.C, duration: c.Duration, path: chatPath, reencoded: isGateway}
	if err := r.startTarget(ctx, l, c.HTTP2); err != nil {
		return s, err
	}
	switch {
	case who == contenderNode && w.Web:
		l.site, err = r.startSite(ctx)
	case who == contenderNode:
		l.path = routePath
		r.proxy, err = servers.startNode(ctx, nodeName, r.nodeSetup())
	case isGateway:
		r.proxy, err = g.start(ctx, servers, r.upstream)
	case who != contenderDirect:
		err = r.startPeer(ctx, who, max(c.C, w.Streams))
	}
	if err != nil {
		return s, err
	}
	defer r.proxy.killWorkers()
	if g.headers != nil {
		l.headers = g.headers(r.upstream)
	}
	if s, err = l.run(ctx, r.proxy); err != nil {
		return s, err
	}
	if w.Streams == 0 {
		if s.alone, err = l.oneCaller(ctx, r.proxy); err != nil {
			return s, err
		}
	}
	switch {
	case who == contenderDirect:
		s = routeSample{rate: s.rate, latency: s.latency} // the resource use is the target's
	case who == contenderNode && !w.Web:
		err = awaitTokens(ctx, r.proxy, l.outputTokens())
	}
	return s, err
}

func (r *routeRig) startTarget(ctx context.Context, l *routeLoad, http2 bool) (err error) {
	args := []string{
		fmt.Sprint("--body=", l.BodyKB*1000), fmt.Sprint("--streams=", l.Streams),
		fmt.Sprint("--events=", l.Events), fmt.Sprint("--tokens=", l.outputTokens()), fmt.Sprint("--reencoded=", l.reencoded),
		fmt.Sprint("--web=", l.Web), fmt.Sprint("--chunked=", l.Chunked),
	}
	if http2 {
		r.certificate = filepath.Join(r.servers.Dir, "certificate.pem")
		if r.upstream, err = port.Take(); err != nil {
			return err
		}
		if err := writeCertificate(r.certificate); err != nil {
			return err
		}
		args = append(args, "--listen-http2="+r.upstream, "--certificate="+r.certificate)
	}
	r.proxy, err = r.servers.startSelf(ctx, "route-target", nil, args...)
	if err == nil && !http2 {
		r.upstream = r.proxy.Addr
	}
	return err
}

// nodeSetup describes a node whose route has only a URL.
func (r *routeRig) nodeSetup() nodeSetup {
	scheme := "http"
	if r.certificate != "" {
		scheme = "https"
	}
	return nodeSetup{
		targets: fmt.Sprintf("routes: {openai: {url: \"%s://%s\"}}\n", scheme, r.upstream),
		env:     map[string]string{"SSL_CERT_FILE": r.certificate, "AQUIFER_MAX_PENDING_PER_UPSTREAM": ""}, // default admission control
	}
}

// startSite starts a node with the route of aquifer proxy, and returns the address of that route's port.
func (r *routeRig) startSite(ctx context.Context) (addr string, err error) {
	if addr, err = port.Take(); err != nil {
		return "", err
	}
	setup := r.nodeSetup()
	setup.targets = fmt.Sprintf("routes: {site: {urls: [\"http://%s\"], listen: %q}}\n", r.upstream, addr)
	r.proxy, err = r.servers.startNode(ctx, nodeName, setup)
	return addr, err
}

func (r *routeRig) startPeer(ctx context.Context, peer string, clients int) (err error) {
	if peer == haproxy {
		r.proxy, err = r.servers.startHAProxy(ctx, []string{r.upstream}, r.certificate, clients)
		return err
	}
	if peer == caddy {
		r.proxy, err = r.servers.startCaddy(ctx, r.upstream)
		return err
	}
	env := map[string]string{"SSL_CERT_FILE": r.certificate}
	r.proxy, err = r.servers.startSelf(ctx, "reverse-proxy", env, "--target="+r.upstream, fmt.Sprint("--http2=", r.certificate != ""))
	return err
}

// awaitTokens returns an error unless the node has counted the tokens of every call. It polls, because the node adds a call's tokens
// after it has sent the response.
func awaitTokens(ctx context.Context, node *dispatcher, perCall int) error {
	api, err := client.New("http://"+node.Addr, nil)
	if err != nil {
		return err
	}
	var wrong error
	err = node.Process().Await(ctx, 10*time.Second, func(context.Context) bool {
		var routes []client.Route
		if routes, wrong = api.Routes(ctx, ""); wrong == nil {
			wrong = checkTokens(routes, perCall)
		}
		return wrong == nil
	})
	return errors.Join(wrong, err)
}

// checkTokens returns an error unless the routes show learned limits, and perCall output tokens for each call.
func checkTokens(routes []client.Route, perCall int) error {
	var calls, tokens, quotas int64
	for _, route := range routes {
		for _, key := range route.Keys {
			calls, tokens, quotas = calls+key.Calls, tokens+key.OutputTokens, quotas+int64(len(key.Quotas))
		}
		for _, backend := range route.Backends {
			quotas += int64(len(backend.Quotas))
		}
	}
	if calls == 0 || tokens != calls*int64(perCall) {
		return fmt.Errorf("the node counted %d output tokens for %d calls, want %d for each", tokens, calls, perCall)
	}
	if quotas == 0 {
		return errors.New("the node learned no limit from the target's headers")
	}
	return nil
}
