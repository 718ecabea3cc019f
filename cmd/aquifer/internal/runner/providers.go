package runner

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/provider/catalog"
)

// provider is a variable from which SDKs read a base URL.
type provider struct {
	route, variable string
	// url is the SDKs' default. Without it, the variable is replaced only if it is set.
	url string
}

// providers are the variables of the catalog.
var providers = func() (all []provider) {
	for _, p := range catalog.Providers() {
		if p.SDK.Variable != "" {
			all = append(all, provider{p.SDK.Route, p.SDK.Variable, p.SDK.URL})
		}
		if p.SDK.Alias != "" {
			all = append(all, provider{route: p.SDK.Route, variable: p.SDK.Alias})
		}
	}
	return all
}()

// BaseURLVariable returns the variable that holds the base URL of a provider, or of a route in the configuration.
func BaseURLVariable(route string) string {
	return cmp.Or(catalog.SDKOf(route).Variable, strings.ToUpper(strings.ReplaceAll(route, "-", "_"))+"_BASE_URL")
}

// withProvidersOf returns the providers, and one with the variable NAME_BASE_URL for each other route.
func withProvidersOf(routes document) []provider {
	all := slices.Clone(providers)
	for _, name := range slices.Sorted(maps.Keys(routes)) {
		if !slices.ContainsFunc(providers, func(v provider) bool { return v.route == name }) {
			all = append(all, provider{route: name, variable: BaseURLVariable(name)})
		}
	}
	return all
}

// reportHidden warns of the variables that stay unset, which p.hidden has by the place of the other address. It never prints the
// address, which may hold a secret.
func (p *plan) reportHidden() {
	for _, place := range slices.Sorted(maps.Keys(p.hidden)) {
		p.warnings = append(p.warnings, fmt.Sprintf("not setting %s, because %s seems to have another model address. "+
			"Those calls bypass the node; use --intercept, or export the variable with the address that the program uses",
			strings.Join(p.hidden[place], ", "), place))
	}
}

// defaultTarget returns the provider's own URL, or "" if the program may have another address. The variable could hide that
// address, and the program's API key would go to the wrong company. The address cannot be the target either, because the program
// may not use it.
func (p *plan) defaultTarget(v provider) string {
	i := slices.IndexFunc(p.addresses, v.couldHide)
	if v.url == "" || i < 0 {
		return v.url
	}
	if a := p.addresses[i]; !a.exported {
		p.hidden[a.place] = append(p.hidden[a.place], v.variable)
	}
	return ""
}

// couldHide reports whether a program with the variable set to its default might call that instead of an address.
func (v provider) couldHide(a modelAddress) bool {
	switch {
	case len(a.routes) > 0 && !slices.Contains(a.routes, v.route):
		return false
	case strings.EqualFold(a.name, v.variable): // the program may expect the other form
		address := strings.TrimRight(a.url, "/")
		return address != v.url && address != v.url+catalog.SDKOf(v.route).VersionPath
	}
	return hostOf(a.url) != hostOf(v.url)
}

func isDefaultURL(address string) bool {
	return slices.ContainsFunc(providers, func(v provider) bool { return v.url == address })
}

// isDefault reports whether an address leads to the provider's own API, with or without its version.
func (v provider) isDefault(address string) bool {
	trim := func(url string) string {
		return strings.TrimSuffix(strings.TrimRight(url, "/"), cmp.Or(catalog.SDKOf(v.route).VersionPath, "/v1"))
	}
	return trim(address) == trim(v.url)
}

// aliasConflicts are signs, in lower case, of a program that OPENAI_API_BASE would break or misdirect. LangChain's Azure clients
// reject it. LangChain prefers it to its gateway and to an OPENAI_BASE_URL that the program sets, and LlamaIndex to openai.base_url.
var aliasConflicts = []string{
	"azure_openai", "azure_endpoint", "azurechatopenai", "azureopenai", "openai_api_version", "openai_api_type",
	"langsmith_gateway", "openai_base_url", "openai.base_url",
}

// addOpenAIAlias gives OPENAI_API_BASE, which LlamaIndex reads, the value of OPENAI_BASE_URL if the program uses OpenAI's own API.
func (p *plan) addOpenAIAlias(env environment, files []programFile) {
	sdk := catalog.SDKOf("openai")
	b, alias := p.bindings[sdk.Variable], provider{sdk.Route, sdk.Alias, sdk.URL}
	if b.target != sdk.URL || env[sdk.Alias] != "" || slices.ContainsFunc(p.addresses, alias.couldHide) {
		return
	}
	names := slices.DeleteFunc(slices.Collect(maps.Keys(env)), func(name string) bool { return name == sdk.Variable || env[name] == "" })
	texts := []string{strings.Join(names, " ")}
	for _, f := range files {
		if f.kind != unrelatedFile {
			texts = append(texts, f.text)
		}
	}
	all := strings.ToLower(strings.Join(texts, " "))
	mentions := func(word string) bool { return strings.Contains(all, word) }
	if mentions("openai_api_key") && !slices.ContainsFunc(aliasConflicts, mentions) {
		p.bindings[sdk.Alias] = b
	}
}
