package routing

import (
	"log/slog"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/egress"
)

// DNSPrefix starts the configured URL of a backend that has DNS set.
const DNSPrefix = "dns+"

const (
	// AllRegions in Backend.Regions stands for every other region.
	AllRegions = "all"
	// RegionPrefix starts the name of a backend that stands for a region.
	RegionPrefix = "region:"
)

// Backend is one of the backends that a route lists.
type Backend struct {
	// Name identifies the backend in the API and in logs. The default is the URL, with #2, #3 and so on for repeats.
	Name string
	// URL is an absolute http or https URL. With the prefix "dns+", each address of its host is a backend.
	URL string
	// Regions, if not nil, makes the same route in each of these regions a backend, or in every other with the name "all".
	// Only Models and SpillAfter apply to such an entry.
	Regions []string

	// APIKey, if set, replaces the client's credential. It is sent in APIKeyHeader, or else in the header that the client has used.
	APIKey       Secret
	APIKeyHeader string

	// Models maps each model that the backend serves to the backend's own name for it. If it is nil, the node learns the models.
	Models map[string]string
	// SpillAfter, if positive, limits the backend to the calls that no other backend would start within that time.
	SpillAfter time.Duration

	// MaxConcurrent limits the calls in flight, unless it is 0. With Adaptive, the node finds the limit, up to MaxConcurrent.
	// Without both, those of the route apply. Without those, the node finds the limit, unless APIKey or SpillAfter is set.
	MaxConcurrent int
	Adaptive      bool
	// RPM and TPM limit the requests and the tokens a minute, for all models together, unless they are 0.
	RPM, TPM float64

	// The node derives the fields below. Leave them zero in a configuration.

	// DNS makes each address of the URL's host a backend.
	DNS bool
	// Address is set in the copy that the pool makes for each of those addresses.
	Address netip.Addr
	// Server is nil unless the backend is a socket, or its route sets a CA or a server name.
	Server *egress.Server
	// Region is set in the copy that the pool makes for each of those regions.
	Region string
	// HealthPath is the route's, if the node checks it at this backend.
	HealthPath string
}

// BaseURL returns the Backend.URL for a configured URL, and reports whether that has DNSPrefix.
func BaseURL(configured string) (url string, dns bool) {
	return strings.CutPrefix(strings.TrimRight(configured, "/"), DNSPrefix)
}

// NeedsPool reports whether a route's single URL has settings that only a pool's member can have. It then counts as URLs.
func (c Config) NeedsPool() bool {
	prefixed := strings.HasPrefix(c.URL, SocketPrefix) || strings.HasPrefix(c.URL, DNSPrefix)
	return prefixed || c.URL != "" && c.HealthPath+c.CA+c.ServerName != ""
}

// backendsWithDefaults returns the backends of URLs and of Backends, or nil if there are none.
func (c Config) backendsWithDefaults() (backends []Backend) {
	for url := range strings.FieldsSeq(c.URLs) {
		backends = append(backends, Backend{URL: url})
	}
	backends = append(backends, c.Backends...)
	for i := range backends {
		b := &backends[i]
		if b.Regions != nil {
			continue
		}
		b.URL, b.DNS = BaseURL(b.URL)
		if b.Name == "" {
			b.Name = unusedName(b.URL, backends)
		}
		c.setServer(b)
		if b.SpillAfter == 0 && !IsHosted(b.URL) { // checks would keep a spare backend from scaling to zero
			b.HealthPath = c.HealthPath
		}
		if !b.hasLimit() {
			b.MaxConcurrent, b.Adaptive = c.MaxConcurrent, c.Adaptive
		}
		if !b.hasLimit() { // a provider is limited by its quota, and a server of one's own by its concurrency
			ownServer := b.APIKey == "" && b.SpillAfter == 0
			b.Adaptive = b.DNS || ownServer
		}
	}
	return backends
}

func (b Backend) hasLimit() bool { return b.MaxConcurrent != 0 || b.Adaptive }

// unusedName returns the first of url, url#2, url#3 and so on that is not the name of a backend.
func unusedName(url string, backends []Backend) string {
	name := url
	for n := 2; slices.ContainsFunc(backends, func(b Backend) bool { return b.Name == name }); n++ {
		name = url + "#" + strconv.Itoa(n)
	}
	return name
}

// Secret is a credential that does not show in formatted text or in a log.
type Secret string

const redacted = "REDACTED"

// String implements fmt.Stringer.
func (Secret) String() string { return redacted }

// GoString implements fmt.GoStringer.
func (Secret) GoString() string { return redacted }

// LogValue implements slog.LogValuer.
func (Secret) LogValue() slog.Value { return slog.StringValue(redacted) }

// MarshalText implements encoding.TextMarshaler, which a JSON log uses for the fields of a struct.
func (Secret) MarshalText() ([]byte, error) { return []byte(redacted), nil }
