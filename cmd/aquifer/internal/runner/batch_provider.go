package runner

import (
	"cmp"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/batchrun"
	"github.com/aquifer-fleet/aquifer/internal/provider/catalog"
)

const anthropicVersion = "2023-06-01"

func keyVariable(route string) string {
	return strings.ToUpper(strings.ReplaceAll(route, "-", "_")) + "_API_KEY"
}

func apiKey(route string, env environment) string {
	return strings.TrimSpace(cmp.Or(env[keyVariable(route)], env[catalog.SDKOf(route).KeyVariable]))
}

// ProviderOf returns the provider for a model, which may be "". An address for OpenAI's API may be a gateway that serves any model.
func ProviderOf(model string, environ []string) string {
	env := newEnvironment(environ)
	usable := func(route string) bool {
		sdk := catalog.SDKOf(route)
		return env[sdk.Variable] != "" || env[sdk.Alias] != "" || apiKey(route, env) != ""
	}
	for prefix, route := range map[string]string{"claude-": "anthropic", "gemini-": "gemini"} {
		if strings.HasPrefix(model, prefix) && (usable(route) || env["OPENAI_BASE_URL"]+env["OPENAI_API_BASE"] == "") {
			return route
		}
	}
	if !usable("openai") && usable("azure") {
		return "azure"
	}
	return "openai"
}

// RouteHeader returns the headers that an SDK would send to a route of another node. A route that is named after a provider gets
// only that provider's API key.
func RouteHeader(route string, api batchrun.API, environ []string) http.Header {
	env := newEnvironment(environ)
	if catalog.SDKOf(route).Route == "" && apiKey(route, env) == "" {
		if api == batchrun.Azure && apiKey(string(api), env) == "" {
			api = batchrun.OpenAI
		}
		route = string(api)
	}
	return credentials(route, api, env)
}

// credentials returns the headers that the provider's SDK takes from the environment, and those that the API requires.
func credentials(route string, api batchrun.API, env environment) http.Header {
	header := make(http.Header)
	set := func(name, scheme, value string) {
		if value != "" {
			header.Set(name, scheme+value)
		}
	}
	switch key := apiKey(route, env); {
	case api == batchrun.Anthropic:
		set(catalog.AnthropicHeader, "", key)
		set("Anthropic-Version", "", anthropicVersion)
	case route == "azure":
		set(catalog.AzureHeader, "", key)
	default:
		set(catalog.BearerHeader, "Bearer ", key)
	}
	switch route {
	case "anthropic":
		set(catalog.BearerHeader, "Bearer ", env["ANTHROPIC_AUTH_TOKEN"])
	case "openai":
		set("OpenAI-Organization", "", env["OPENAI_ORG_ID"])
		set("OpenAI-Project", "", env["OPENAI_PROJECT_ID"])
	}
	return header
}

// VersionPath returns the path of a provider's API under its host.
func VersionPath(route string) string {
	return catalog.SDKOf(route).OpenAIPath()
}

// batchPath returns the path at the node for which /v1 stands in a line's url. It removes the plan's other routes, so that the
// limits of the batch do not slow other commands' calls to them.
func (p *plan) batchPath(route string, env environment) (string, error) {
	all := withProvidersOf(p.written)
	i := slices.IndexFunc(all, func(v provider) bool { return v.route == route && p.bindings[v.variable].path != "" })
	if i < 0 {
		return "", unboundError(route, all)
	}
	b := p.bindings[all[i].variable]
	if all[i].isDefault(b.target) && apiKey(route, env) == "" && credentials(route, batchrun.OpenAI, env).Get("Authorization") == "" {
		return "", fmt.Errorf("%s must be set, or %s for a server that needs no API key", keyVariable(route), all[i].variable)
	}
	name, _ := cutRoute(b.path)
	entry := p.config.section("routes").section(name)
	target, _ := url.Parse(b.target) // provider.target has checked it
	if isLocal(target.Hostname()) && entry["maxconcurrent"] == nil {
		entry["maxconcurrent"] = "auto" // an inference server would accept all lines at once, and let them time out
	}
	p.config["routes"] = document{name: entry}
	root, version := strings.TrimSuffix(b.path, "/"), VersionPath(route)
	if strings.Trim(target.Path, "/") == "" || route == "anthropic" && !strings.HasSuffix(root, version) {
		return root + version, nil
	}
	return root, nil
}

func unboundError(route string, all []provider) error {
	var names []string
	for _, v := range all {
		if v.route == route {
			return fmt.Errorf("%s must be the provider's http or https URL, without credentials and query", v.variable)
		}
		names = append(names, v.route)
	}
	slices.Sort(names)
	return fmt.Errorf("--provider must be a route of --config or one of %s, got %q", strings.Join(slices.Compact(names), ", "), route)
}

// isLocal reports whether a host is on the user's own machine or network.
func isLocal(host string) bool {
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip.IsLoopback() || ip.IsPrivate() || ip.IsUnspecified()
	}
	return slices.Contains([]string{"", ".local", ".internal", ".lan"}, path.Ext(host))
}
