package pool

import (
	"net/url"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/models/keymask"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// useBackendKey gives a route's call the member's API key, unless the call was accepted while its route had no API keys. Such a call
// has its client's credential, and has not passed the check of who may use the keys.
func (l *lease) useBackendKey(c *dispatch.Call) {
	if !slices.ContainsFunc(c.Headers, routing.IsKeyPlaces) {
		l.backend.APIKey = ""
		return
	}
	c.Keyless = dispatch.Keyless{URL: c.URL, Headers: c.Headers}
	authorize(c, &l.backend)
}

// Address prepares a request that another node has scheduled for the member c.Backend, and adds that member's API key
// if the request has routing.KeyPlacesHeader. It returns false if this node lacks the member, or knows it with another
// address, or with another API key than that of c.KeyDigest. The rejection of an outdated key would disable the member
// for the whole cluster.
func (r *Registry) Address(id string, c *dispatch.Call) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.pools[id]
	if e == nil {
		return false
	}
	m := e.find(c.Backend)
	if m == nil || !isLocal(m) || job.TargetOf(m.address) != job.TargetOf(c.URL) {
		return false
	}
	c.Address, c.Server = m.backend.Address, m.backend.Server
	if !slices.ContainsFunc(c.Headers, routing.IsKeyPlaces) {
		return true
	}
	wanted := c.KeyDigest
	authorize(c, &m.backend)
	return c.HasAPIKey && c.KeyDigest == wanted
}

// authorize adds a backend's API key, if it has one, to a request with an absolute URL, and masks the key in all that comes back.
// c.Observe must not be replaced afterwards.
func authorize(c *dispatch.Call, b *routing.Backend) {
	c.URL, c.Headers = b.Authorize(c.URL, c.Headers)
	c.HasAPIKey, c.KeyDigest = b.APIKey != "", uint32(xxhash.Sum64String(string(b.APIKey)))
	keymask.New(string(b.APIKey)).Protect(c)
}

// MarkForwarded adds Via to a request for a registered member if its path may be that of a node's route. A node without tokens lets
// anyone register its loopback address as a member, and lets loopback clients without that header use its API keys.
func (l *lease) MarkForwarded(c *dispatch.Call) {
	if l.backend.URL != "" {
		return
	}
	path, _, _ := strings.Cut(pathOf(c.URL), "?")
	if plain, err := url.PathUnescape(path); err != nil || strings.Contains(plain+"/", "/via/") {
		c.Extra = append(slices.Clip(c.Extra), job.Header{Name: "Via", Value: "1.1 aquifer"})
	}
}
