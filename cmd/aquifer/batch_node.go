//go:build unix

package main

import (
	"cmp"
	"maps"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/batchrun"
	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/runner"
	"github.com/aquifer-fleet/aquifer/internal/display"
	"github.com/aquifer-fleet/aquifer/internal/provider/catalog"
	"github.com/aquifer-fleet/aquifer/node/client"
)

// temporaryFlags configure the node that aquifer batch shares with aquifer run.
type temporaryFlags struct {
	Provider      nonEmpty `placeholder:"NAME" help:"Provider, such as groq, or a route of --config (default: by the format and the model)."`
	BaseURL       nonEmpty `name:"base-url" placeholder:"URL" help:"Address of the API, such as http://localhost:8000/v1 (default: OPENAI_BASE_URL, or the provider's variable)."`
	RPS           nonEmpty `name:"rps" xor:"rate" placeholder:"RATE" help:"Limit the API to this rate, such as 5 or 300/min. By default, its own limits set the pace."`
	RPM           rpmFlag  `name:"rpm" xor:"rate" placeholder:"N" help:"Limit the API to this many requests a minute."`
	TPM           nonEmpty `name:"tpm" placeholder:"TOKENS" help:"Limit the API to this many tokens a minute."`
	MaxConcurrent nonEmpty `placeholder:"N" help:"Limit the API to this many calls in flight (default for a local server: auto)."`
	Config        nonEmpty `placeholder:"FILE" help:"YAML file with more routes and limits."`
	Console       bool     `help:"Print the address of the web console."`
}

// remoteFlags select a route of a running node.
type remoteFlags struct {
	Route  nonEmpty `placeholder:"NAME" help:"Route of the node. Add its API's path if that is not v1, as in llm/api/v1."`
	Server nonEmpty `placeholder:"URL" help:"Address of the node (default: AQUIFER_SERVER, or http://localhost:8080)."`
}

func (c *batchCommand) checkNodeFlags() error {
	switch {
	case c.Remote.Route == "" && c.Remote.Server != "":
		return fail(exitUsage, "--server requires --route")
	case c.Remote.Route != "" && c.Temporary != temporaryFlags{}:
		return fail(exitUsage, "--route uses the node's own limits, and cannot be combined with the flags of a temporary node\nSee aquifer batch --help.")
	}
	base := string(c.Temporary.BaseURL)
	if u, err := url.Parse(base); base != "" && (err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https") {
		return fail(exitUsage, "--base-url must be an http or https URL, such as http://localhost:8000/v1, got %q", display.URL(base))
	}
	return nil
}

func (c *batchCommand) header() (http.Header, error) {
	fields, err := parseHeaders(c.Header)
	header := make(http.Header)
	for name, value := range fields {
		header.Set(name, value)
	}
	return header, err
}

// route returns the route of the running node, or else the provider.
func (c *batchCommand) route(p *process, api batchrun.API) string {
	provider := string(api)
	if api != batchrun.Anthropic {
		provider = runner.ProviderOf(string(c.Rows.Model), c.environ(p, string(batchrun.OpenAI)))
	}
	if api == batchrun.Azure && p.env(catalog.SDKOf(string(api)).Variable) != "" {
		provider = string(api)
	}
	return cmp.Or(strings.Trim(string(c.Remote.Route), "/"), string(c.Temporary.Provider), provider)
}

// environ returns the environment, with --base-url in the variable of a provider.
func (c *batchCommand) environ(p *process, provider string) []string {
	if c.Temporary.BaseURL == "" {
		return p.environ
	}
	return append(slices.Clip(p.environ), runner.BaseURLVariable(provider)+"="+string(c.Temporary.BaseURL))
}

// batchNode is the node of a run.
type batchNode struct {
	*batchCommand
	process *process
	header  http.Header // of --header
	leave   func()
}

func (n *batchNode) connect(api batchrun.API, tag string, journal *os.File) (*batchrun.Client, error) {
	p, f := n.process, n.Temporary
	if n.Remote.Route != "" {
		return n.remoteClient(api, tag)
	}
	route := n.route(p, api)
	c, leave, err := runner.OpenBatch(runner.Options{
		Environ: n.environ(p, route), BatchHeader: n.header, Stderr: p.stderr, Config: string(f.Config), Console: f.Console,
		RPS: cmp.Or(f.RPM.rate, string(f.RPS)), TPM: string(f.TPM), MaxConcurrent: string(f.MaxConcurrent),
	}, api, route, tag, journal)
	if err == nil {
		n.leave = leave
		base, _ := url.Parse(c.BaseURL) // the runner has built it
		c.Transport = limitedTransport{c.Transport, "http://" + base.Host}
	}
	return c, err
}

func (n *batchNode) remoteClient(api batchrun.API, tag string) (*batchrun.Client, error) {
	p := n.process
	server := nodeFlags{Server: cmp.Or(string(n.Remote.Server), p.env(serverVar), "http://localhost:8080")}
	if _, err := server.client(p); err != nil {
		return nil, err
	}
	path := n.route(p, api)
	name, _, hasPath := strings.Cut(path, "/")
	if !hasPath {
		path += runner.VersionPath(name)
	}
	header := runner.RouteHeader(name, api, p.environ)
	maps.Copy(header, n.header)
	if token := strings.TrimSpace(p.env(client.TokenVariable)); token != "" {
		header.Set("X-Aqueduct-Token", token)
	}
	transport := server.transport(p, &http.Transport{Proxy: http.ProxyFromEnvironment})
	return &batchrun.Client{BaseURL: server.url() + "/via/" + path, Header: header, Transport: transport, Tag: tag}, nil
}
