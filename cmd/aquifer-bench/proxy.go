package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/cmd/internal/commandline"
)

// proxyCmd measures direct POST /proxy requests, or requests to a named route, against httputil.ReverseProxy.
type proxyCmd struct {
	nodeOptions
	C        int           `name:"c" help:"Clients, each with one request in flight." default:"64"`
	Duration time.Duration `help:"How long each proxy is loaded in a round." default:"5s"`
	Rounds   int           `help:"Rounds; in each one both proxies are loaded once." default:"5"`
	Sizes    []int         `help:"Response sizes in MB at which the node's peak memory is measured." default:"1,100"`
	Via      bool          `help:"Measure a named route (/via/) instead of POST /proxy."`
	Body     int           `help:"Bytes of text in the body of each request."`
	JSON     bool          `name:"json" help:"Print JSON instead of text."`
}

// Help returns the command's detailed help.
func (proxyCmd) Help() string {
	return `Measures requests a second through POST /proxy (with --via, a named route) and through the standard
library's reverse proxy, and the node's peak memory while it streams responses of several sizes.
The exit code is 1 only if the measurement failed or a response was wrong.`
}

// Validate checks the flags.
func (c *proxyCmd) Validate() error {
	if c.C < 1 || c.Rounds < 1 || c.Duration <= 0 {
		return errors.New("--c, --rounds and --duration must be positive")
	}
	if c.Body < 0 {
		return fmt.Errorf("--body must not be negative, got %d", c.Body)
	}
	return nil
}

type proxyReport struct {
	Machine      machine       `json:"machine"`
	Node         spread        `json:"node_requests_per_second"`
	ReverseProxy spread        `json:"reverse_proxy_requests_per_second"`
	Ratio        spread        `json:"ratio"`
	Memory       []proxyMemory `json:"memory"`
}

type proxyMemory struct {
	ResponseMB int   `json:"response_mb"`
	Webhook    bool  `json:"webhook"`
	PeakRSS    int64 `json:"peak_rss"`
}

// proxyRig is a target and a proxy in front of it.
type proxyRig struct {
	proxy  *dispatcher
	target string
	isNode bool
	via    bool // the node is called through its route "bench"
	keys   atomic.Int64
}

// Run measures and reports.
func (c *proxyCmd) Run(ctx context.Context, s commandline.Streams) error {
	rep := proxyReport{Machine: thisMachine()}
	var node, reverse, ratios []float64
	for round := range c.Rounds {
		var rates [2]float64
		for i := range rates {
			if err := c.withProxy(ctx, i == 0, func(st *proxyRig) (err error) { rates[i], err = c.rate(ctx, st); return err }); err != nil {
				return err
			}
		}
		fmt.Fprintf(s.Err, "round %d: node %.0f, reverse proxy %.0f requests/s\n", round+1, rates[0], rates[1])
		node, reverse, ratios = append(node, rates[0]), append(reverse, rates[1]), append(ratios, rates[0]/rates[1])
	}
	rep.Node, rep.ReverseProxy, rep.Ratio = spreadOf(node), spreadOf(reverse), spreadOf(ratios)
	webhooks := []bool{false, true}
	if c.Via {
		webhooks = webhooks[:1] // the job of a route has no webhook
	}
	for _, webhook := range webhooks {
		for _, size := range c.Sizes {
			m := proxyMemory{ResponseMB: size, Webhook: webhook}
			if err := c.withProxy(ctx, true, func(st *proxyRig) error { return st.peakMemory(ctx, &m) }); err != nil {
				return err
			}
			rep.Memory = append(rep.Memory, m)
		}
	}
	if c.JSON {
		return writeIndented(s.Out, rep)
	}
	rep.write(s.Out)
	return nil
}

func (r proxyReport) write(w io.Writer) {
	ratio := atLeast("", "requests/s to the reverse proxy's", r.Ratio.Median, 0.6)
	fmt.Fprintf(w, "%s\nrequests/s: node %.0f, reverse proxy %.0f\n", r.Machine, r.Node.Median, r.ReverseProxy.Median)
	fmt.Fprintf(w, "%s: %.2f (%s) %s\n", ratio.Figure, ratio.Got, ratio.limit(), ratio.verdict())
	for _, m := range r.Memory {
		fmt.Fprintf(w, "peak RSS with responses of %d MB, webhook %v: %s MB\n", m.ResponseMB, m.Webhook, megabytes(float64(m.PeakRSS)))
	}
}

// withProxy starts a target and either a node or the reverse proxy, calls measure, and cleans up.
func (c *proxyCmd) withProxy(ctx context.Context, isNode bool, measure func(*proxyRig) error) error {
	return c.withRig(func(servers rig) error {
		target, err := servers.startSelf(ctx, "proxy-target", nil)
		if err != nil {
			return err
		}
		st := &proxyRig{target: target.Addr, isNode: isNode, via: isNode && c.Via}
		var setup nodeSetup
		if st.via {
			setup.targets = rates("") + fmt.Sprintf("routes: {bench: {url: %q}}\n", "http://"+target.Addr)
		}
		if isNode {
			st.proxy, err = servers.startNode(ctx, nodeName, setup)
		} else {
			st.proxy, err = servers.startSelf(ctx, "reverse-proxy", nil, "--target="+target.Addr)
		}
		if err != nil {
			return err
		}
		return measure(st)
	})
}

// job returns a job with a new key for a path of the target.
func (st *proxyRig) job(path, webhookURL, body string) string {
	return fmt.Sprintf(`{"user_id":"bench","idempotent_key":"%d","method":"POST","url":"http://%s%s","body":%s,"webhook_url":%q}`,
		st.keys.Add(1), st.target, path, body, webhookURL)
}

// prompt returns a JSON object with size bytes of text. Its words are random, so that it compresses about as well as prose.
func prompt(size int) string {
	if size == 0 {
		return `{"n":1}`
	}
	var text strings.Builder
	for random := rand.New(rand.NewPCG(1, 1)); text.Len() < size; {
		text.WriteString(strconv.FormatUint(random.Uint64N(4000)*7919, 36) + " ")
	}
	return `{"prompt":"` + text.String()[:size] + `"}`
}

// path returns the path at which the proxy accepts a request for a path of the target.
func (st *proxyRig) path(targetPath string) string {
	switch {
	case st.via:
		return "/via/bench" + targetPath
	case st.isNode:
		return "/proxy"
	}
	return targetPath
}

// rate returns the requests a second of a closed loop. Both proxies get the same bytes.
func (c *proxyCmd) rate(ctx context.Context, st *proxyRig) (float64, error) {
	path, body := st.path("/small"), prompt(c.Body)
	var done atomic.Int64
	group, ctx := errgroup.WithContext(ctx)
	start := time.Now()
	for range c.C {
		group.Go(func() error {
			client := conn{addr: st.proxy.Addr}
			defer client.close()
			var request []byte
			for time.Since(start) < c.Duration {
				if request == nil || path == "/proxy" { // only POST /proxy reads the key
					job := st.job("/small", "", body)
					request = fmt.Appendf(request[:0], "POST %s HTTP/1.1\r\nHost: bench\r\nContent-Length: %d\r\n\r\n%s", path, len(job), job)
				}
				got, err := client.exchange(ctx, request)
				if err != nil {
					return err
				}
				if !is(got.body, smallResponse) {
					return fmt.Errorf("got %s: %.200s", got.start, got.body)
				}
				done.Add(1)
			}
			return nil
		})
	}
	err := group.Wait()
	return float64(done.Load()) / time.Since(start).Seconds(), err
}

// peakMemory streams ten responses through a fresh node, one after the other.
func (st *proxyRig) peakMemory(ctx context.Context, m *proxyMemory) error {
	size, webhookURL := int64(m.ResponseMB)*1e6, ""
	if m.Webhook {
		webhookURL = "http://" + st.target + "/small"
	}
	for range 10 {
		path := fmt.Sprint("/bytes/", size)
		job := st.job(path, webhookURL, prompt(0))
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+st.proxy.Addr+st.path(path), strings.NewReader(job))
		if err != nil {
			return err
		}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			return err
		}
		n, err := io.Copy(io.Discard, resp.Body)
		if err = errors.Join(err, resp.Body.Close()); err != nil || n != size {
			return errors.Join(fmt.Errorf("got %d of %d bytes", n, size), err)
		}
	}
	used, err := st.proxy.Usage()
	m.PeakRSS = used.PeakRSS
	return err
}
