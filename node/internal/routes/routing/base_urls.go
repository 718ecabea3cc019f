package routing

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
)

// maxNamedRoutes caps the base URLs in one message.
const maxNamedRoutes = 10

// ExplainBaseURLs returns the message for a request to /v1/, whose client has the node's address as its base URL.
func (routes Table) ExplainBaseURLs(r *http.Request) string {
	prefix := clientOrigin(r) + Prefix
	if len(routes) == 0 {
		return "this Aquifer node has no routes; add one under routes in its YAML file, and set the base URL to " + prefix + "NAME/v1"
	}
	var urls []string
	for _, name := range slices.Sorted(maps.Keys(routes))[:min(len(routes), maxNamedRoutes)] {
		urls = append(urls, prefix+name+"/v1")
	}
	if more := len(routes) - len(urls); more > 0 {
		urls = append(urls, fmt.Sprintf("one of %d more", more))
	}
	return "the base URL must name a route of this Aquifer node: " + strings.Join(urls, " or ") + " (without /v1 for Anthropic's SDKs)"
}
