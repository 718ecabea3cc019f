// Package agentsetup writes the settings that point coding agents at a node's routes. make e2e-tools runs the agents with them.
//
// No setting exports the token in a variable such as OPENAI_API_KEY. Some agents read that variable but not the base URL beside it,
// and would send the token to the provider.
package agentsetup

import (
	"cmp"
	_ "embed"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"text/template"

	"github.com/aquifer-fleet/aquifer/internal/display"
	"github.com/aquifer-fleet/aquifer/internal/provider/catalog"
)

//go:embed settings.tmpl
var settings string

var (
	versionInPath = regexp.MustCompile(`/v\d`)
	needsEscape   = regexp.MustCompile(`["'\\\pC]`)
)

// Options describe a node and one of its users.
type Options struct {
	Node   string            // the node's base URL
	Routes map[string]string // the target's URL by the route's name
	Token  string
	Model  string // may be empty
}

// A route is what an agent needs to know of a node's route.
type route struct {
	Provider  string // its name in the catalog, or "" for another server
	URL       string
	OpenAIURL string // the base URL for clients of OpenAI's format
	Model     string // "" leaves the agent's default
}

// Text returns the settings of each agent that one of the routes can serve.
func Text(o Options) (string, error) {
	if needsEscape.MatchString(o.Model) {
		return "", fmt.Errorf("--model must be a name without quotes and backslashes, got %q", o.Model)
	}
	if needsEscape.MatchString(o.Node) || strings.Contains(o.Node, "@") {
		return "", fmt.Errorf("--server must be a URL without credentials, quotes and backslashes, got %q", display.URL(o.Node))
	}
	data := map[string]any{"Token": o.Token, "OpenAI": o.routeFor("openai"), "Anthropic": o.routeFor("anthropic"), "Gemini": o.routeFor("gemini")}
	var text strings.Builder
	err := template.Must(template.New("").Parse(settings)).Execute(&text, data)
	return text.String(), err
}

// routeFor returns the first route to a provider, or else the first that may have that provider's format, or nil.
func (o Options) routeFor(provider string) (compatible *route) {
	for _, name := range slices.Sorted(maps.Keys(o.Routes)) {
		r := o.route(name)
		if r.Provider == provider {
			return r
		}
		if compatible == nil && r.mayHaveFormatOf(provider) {
			r.Model = cmp.Or(r.Model, "YOUR-MODEL") // the agent's default is not served there
			compatible = r
		}
	}
	return compatible
}

// mayHaveFormatOf assumes that every provider has OpenAI's format, and that an inference server also has Anthropic's.
func (r *route) mayHaveFormatOf(provider string) bool {
	if provider == "anthropic" {
		return r.Provider == ""
	}
	return provider == "openai"
}

func (o Options) route(name string) *route {
	target, err := url.Parse(o.Routes[name])
	if err != nil { // such as a host with {region}
		target = new(url.URL)
	}
	provider, _ := catalog.AtHost(strings.ToLower(target.Hostname()))
	base := o.Node + "/via/" + name
	r := &route{Provider: provider.Name, URL: base, OpenAIURL: base, Model: o.Model}
	if !versionInPath.MatchString(target.Path) {
		r.OpenAIURL += strings.TrimPrefix(provider.SDK.OpenAIPath(), strings.TrimSuffix(target.Path, "/"))
	}
	return r
}
