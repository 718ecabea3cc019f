package apiwire

import (
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/display"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// minUnixMS separates Unix milliseconds from Unix seconds. It is in 1973 as the former and in the year 5138 as the
// latter.
const minUnixMS = 100_000_000_000

// ParseParams parses a query string. It rejects unknown and repeated parameters, and empty filters, so that a client
// that forgot to fill one in does not select every user's jobs. An empty limit or cursor counts as absent.
func ParseParams(raw string, known ...string) (url.Values, error) {
	params, err := url.ParseQuery(raw)
	if err != nil {
		return nil, fault.New(fault.Invalid, "the query string must be well-formed: %v", err)
	}
	for _, name := range slices.Sorted(maps.Keys(params)) {
		switch {
		case !slices.Contains(known, name):
			return nil, fault.New(fault.Invalid, "a parameter must be one of %v, got %q", known, name)
		case len(params[name]) > 1:
			return nil, fault.New(fault.Invalid, "%s must appear only once, got %q", name, params[name])
		case params.Get(name) == "" && name != "limit" && name != "cursor":
			return nil, fault.New(fault.Invalid, "%s must not be empty; omit it for the default", name)
		}
	}
	return params, nil
}

// TimeParam returns a parameter in Unix ms, or 0 if the parameter is absent.
func TimeParam(params url.Values, name string) (int64, error) {
	if !params.Has(name) {
		return 0, nil
	}
	ms, err := strconv.ParseInt(params.Get(name), 10, 64)
	if err != nil || ms < minUnixMS {
		return 0, fault.New(fault.Invalid, "%s must be a Unix time in milliseconds, got %q", name, params.Get(name))
	}
	return ms, nil
}

// FlagParam reports whether a parameter is present. Its only valid value is true.
func FlagParam(params url.Values, name string) (bool, error) {
	if params.Has(name) && params.Get(name) != "true" {
		return false, fault.New(fault.Invalid, "%s must be true or absent, got %q", name, params.Get(name))
	}
	return params.Has(name), nil
}

// HTTPURL parses name, and reports whether it is an http or https URL with a host.
func HTTPURL(name string) (*url.URL, bool) {
	u, err := url.Parse(name)
	return u, err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Host != ""
}

// TargetHost returns the canonical form of a name that a client gives for a target: a host, its URL, pool@<id>
// or pool:<id>.
// It rejects a URL with a path, with which a filter would select more jobs than it seems to.
func TargetHost(field, name string) (string, error) {
	if u, ok := HTTPURL(name); ok {
		if strings.Trim(u.Path, "/")+u.RawQuery != "" {
			if strings.Contains(name, "@") { // u.Host may be a part of a password
				return "", fault.New(fault.Invalid, "%s must be a host, got %q", field, display.URL(name))
			}
			return "", fault.New(fault.Invalid, "%s selects a whole host, so it must be %s, got %q",
				field, u.Host, display.URL(name))
		}
		name = u.Host
	}
	if id, ok := job.PoolOfTarget(name); ok && !job.ValidHost(name) { // pool:8000 is a host
		name = job.PoolHost(id)
	}
	if id, ok := job.PoolOfHost(name); ok {
		return name, job.CheckPoolID("the pool's ID", id)
	}
	if !job.ValidHost(name) {
		return "", fault.New(fault.Invalid, "%s must be host or host:port as in the URL, got %q",
			field, display.Value(name))
	}
	return job.HostOf(name), nil
}
