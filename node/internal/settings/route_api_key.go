package settings

import (
	"errors"
	"strings"
)

// expandAPIKeys gives each route that has an API key beside its url one backend with both. It returns the paths of those routes.
func (d document) expandAPIKeys(r *Report) (expanded []string) {
	for name, b := range sorted(d.Routes) {
		path := "routes." + RedactURL(name)
		switch {
		case b.apiKeyBlock == apiKeyBlock{}:
		case b.URLs != nil || b.Backends != nil || b.Pool != "":
			r.AddError(path, errors.New("api_key_env, api_key_file and api_key_header must be beside a url; put them in each entry under backends"))
		default:
			b.URL, b.Backends = "", []backendBlock{{URL: b.URL, apiKeyBlock: b.apiKeyBlock}}
			d.Routes[name], expanded = b, append(expanded, path)
		}
	}
	return expanded
}

// restorePaths names the problems of the routes that expandAPIKeys has changed as the file spells them.
func restorePaths(routes []string, r *Report) {
	for _, route := range routes {
		for i, p := range r.Problems {
			if rest, ok := strings.CutPrefix(p.Name, backendPath(route, 0)); ok {
				r.Problems[i].Name = route + rest
			}
		}
	}
}
