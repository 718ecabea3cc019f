package settings

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// backendBlock is one entry under the backends of a route.
type backendBlock struct {
	URL           string      `yaml:"url"`
	Regions       regionNames `yaml:"regions"`
	Name          string      `yaml:"name"`
	apiKeyBlock   `yaml:",inline"`
	Models        modelNames   `yaml:"models"`
	SpillAfter    *float64     `yaml:"spill_after"`
	MaxConcurrent *concurrency `yaml:"max_concurrent"`
	RPM           float64      `yaml:"rpm"`
	TPM           float64      `yaml:"tpm"`
}

// backendKeys are the keys of backendBlock, in the order in which error messages list them.
var backendKeys = []key{
	{"url", routeURLRule, "", nil, "",
		"The base URL, or `unix:/path`. With the prefix `dns+`, each address of its host is a backend, but a server's IPv4 and IPv6 " +
			"addresses count as one. The node replaces `{region}` with the name of its region."},
	{"name", backendNameRule, "", nil, "the URL",
		"Names the backend in the API and in logs. If two backends have the same URL, the default name ends in `#` and the name of the API " +
			"key's variable or file."},
	{"api_key_env", apiKeyEnvRule, "", nil, "", "The variable with the backend's own API key."},
	{"api_key_file", apiKeyFileRule, "", nil, "", "The file with that API key. A relative path starts at the YAML file."},
	{"api_key_header", apiKeyHeaderRule, "", nil, "the header with the client's token",
		"The header in which the node sends the API key. In `Authorization`, it puts `Bearer` first, unless the API key starts with a " +
			"scheme such as `Basic`."},
	{"models", modelsRule, "", nil, "what the backend lists",
		"The models that the backend serves. A block maps the name that clients use to the backend's name."},
	{"spill_after", spillAfterRule, "s", normalizeFloat, "",
		"How long a call waits for the other backends before it goes to this one. A call goes there at once after two attempts at the " +
			"others, or if they lack its endpoint or its stored conversation. Another region does not count as expensive for a call of low " +
			"priority. At least one backend must not have this setting."},
	{"max_concurrent", maxConcurrentRule, "", normalizeWhole, "the route's",
		"Requests in flight. If the route sets none either, your own servers have `auto`, and paid APIs have no limit. A backend counts as " +
			"a paid API if it has `spill_after`, or if it has an API key and the node does not recognize it as an inference server such as vLLM " +
			"or Ollama."},
	{"rpm", backendRPMRule, "", normalizeFloat, "",
		"Requests a minute, evenly spaced. It is a total for all models and all nodes. Further calls go to another backend, or wait."},
	{"tpm", costPerMinuteRule, "", normalizeFloat, "", "Tokens a minute, under the same rules as `rpm`."},
	{"regions", regionsRule, "", nil, "",
		"Instead of `url`: sends calls to the same route in other regions. Such an entry can have only `models` and `spill_after` besides."},
}

const (
	backendsRule    = `a list of 1 to 1000 entries, such as [{url: "https://api.example.com"}]`
	backendNameRule = "ASCII letters, digits and punctuation, without spaces"
	backendRPMRule  = "0 for no limit, or " + rpmRule
	modelsRule      = "a list of model names, or a block with the backend's own name for each"
	spillAfterRule  = "a duration from 1ms to 1h"
)

var visibleASCII = regexp.MustCompile(`^[[:graph:]]+$`)

// modelNames is a value of models, as routing.Backend holds it.
type modelNames map[string]string

// UnmarshalYAML implements yaml.Unmarshaler. It accepts a mapping, a list or a single name.
func (m *modelNames) UnmarshalYAML(n *yaml.Node) (err error) {
	names := make(map[string]string)
	var list []string
	switch n.Kind {
	case yaml.MappingNode:
		err = n.Load(&names)
	case yaml.ScalarNode:
		list = splitList(n.Value)
	default:
		err = n.Load(&list)
	}
	for _, model := range list {
		names[model] = model
	}
	for model, own := range names {
		names[model] = cmp.Or(own, model)
	}
	if err == nil {
		*m = names
	}
	return err
}

func backendItem(i int) string { return "backends[" + strconv.Itoa(i) + "]" }

func backendPath(route string, i int) string { return route + "." + backendItem(i) }

// readBackends returns the backends of the route at path with their API keys, or nil if entries is nil.
func (f File) readBackends(entries []backendBlock, path string, r *Report) []routing.Backend {
	if entries == nil {
		return nil
	}
	backends := make([]routing.Backend, len(entries))
	for i, e := range entries {
		at, b := backendPath(path, i), &backends[i]
		*b = routing.Backend{URL: strings.TrimSpace(e.URL), Regions: e.Regions, Name: e.Name, APIKeyHeader: e.APIKeyHeader, Models: e.Models}
		b.RPM, b.TPM = e.RPM, e.TPM
		b.APIKey = f.readAPIKey(e, at, r)
		if b.Name == "" && b.APIKey != "" {
			b.Name = e.nameAmong(entries)
		}
		if seconds := e.SpillAfter; seconds != nil {
			b.SpillAfter = time.Millisecond // stands in for an invalid value
			if *seconds >= time.Millisecond.Seconds() && *seconds <= maxMaxWait.Seconds() {
				b.SpillAfter = time.Duration(*seconds * float64(time.Second)).Round(time.Microsecond)
			} else {
				r.Reject(at+".spill_after", spillAfterRule, *seconds)
			}
		}
		if c := e.MaxConcurrent; c != nil {
			r.Check(c.limit != 0, at+".max_concurrent", maxConcurrentRule, c)
			b.MaxConcurrent, b.Adaptive = c.ofBackend()
		}
	}
	return backends
}

// nameAmong returns a default name that tells e from the other entries with its URL by the source of its API key. Unlike a number,
// that name stays when an entry is removed or moved. It returns "" if the URL is unique, or if the source is not.
func (e backendBlock) nameAmong(entries []backendBlock) string {
	var sameURL, sameSource int
	base := e.baseURL()
	for _, other := range entries {
		if other.baseURL() == base {
			sameURL++
			sameSource += countTrue(other.keySource() == e.keySource())
		}
	}
	if sameURL == 1 || sameSource > 1 {
		return ""
	}
	return base + "#" + url.PathEscape(e.keySource())
}

func (e backendBlock) baseURL() string {
	base, _ := routing.BaseURL(strings.TrimSpace(e.URL))
	return base
}

func (e backendBlock) keySource() string { return cmp.Or(e.APIKeyEnv, filepath.Base(e.APIKeyFile)) }

// checkBackends reports the invalid values in the backends of the route at path. The backends have their defaults applied.
func (f File) checkBackends(backends []routing.Backend, path string, r *Report) {
	if len(backends) == 0 || len(backends) > maxRouteURLs {
		r.Reject(path+".backends", backendsRule, fmt.Sprint(len(backends), " entries"))
		return
	}
	for i, b := range backends {
		at, before := backendPath(path, i), len(r.Problems)
		if b.Regions != nil {
			f.checkRegions(b, backends, at, r)
			continue
		}
		f.checkLocation(b, at+".url", r)
		if len(r.Problems) > before { // the default name is as invalid as the URL
			continue
		}
		checkBackend(b, at, r)
		for j, other := range backends[:i] {
			r.Check(b.Name != other.Name, at+".name", "different from that of "+backendItem(j), b.Name)
			if b.Location() == other.Location() && b.APIKey == other.APIKey && maps.Equal(b.Models, other.Models) && !keyRejected(r, at) {
				r.AddError(at, fmt.Errorf("the URL, the API key or the models must differ from those of %s", backendItem(j)))
				break
			}
		}
	}
	if !slices.ContainsFunc(backends, func(b routing.Backend) bool { return b.SpillAfter == 0 }) {
		r.AddError(path+".backends", errors.New("at least one backend must have no spill_after, because calls spill over from those"))
	}
}

func checkBackend(b routing.Backend, path string, r *Report) {
	r.Check(visibleASCII.MatchString(b.Name), path+".name", backendNameRule, b.Name)
	r.Check(!strings.HasPrefix(b.Name, routing.RegionPrefix), path+".name", "a name that does not start with "+routing.RegionPrefix, b.Name)
	checkAPIKey(b, path, r)
	checkModelsAndSpill(b, path, r)
	r.Check(b.MaxConcurrent >= 0 && b.MaxConcurrent <= maxMaxConcurrent, path+".max_concurrent", maxConcurrentRule, b.MaxConcurrent)
	r.Check(b.RPM == 0 || validRPM(b.RPM), path+".rpm", backendRPMRule, b.RPM)
	r.Check(validBudget(b.TPM), path+".tpm", costPerMinuteRule, b.TPM)
}

func checkModelsAndSpill(b routing.Backend, path string, r *Report) {
	r.Check(b.Models == nil || len(b.Models) > 0, path+".models", modelsRule, "no model")
	for model, own := range sorted(b.Models) {
		r.Check(model != "" && own != "", path+".models", modelsRule, "an empty name")
	}
	r.Check(b.SpillAfter >= 0 && b.SpillAfter <= maxMaxWait, path+".spill_after", spillAfterRule, b.SpillAfter)
}

// configuredURL returns the URL of a backend as the YAML file spells it.
func configuredURL(b routing.Backend) string {
	if b.DNS {
		return routing.DNSPrefix + b.URL
	}
	return b.Location()
}

// formatBackend returns a backend as a YAML flow mapping, with its API key redacted.
func formatBackend(b routing.Backend) string {
	text := "{url: " + strconv.Quote(configuredURL(b))
	if b.Regions != nil {
		text = "{regions: [" + strings.Join(b.Regions, ", ") + "]"
	}
	optional := func(set bool, key, value string) {
		if set {
			text += ", " + key + ": " + value
		}
	}
	var models []string
	for model, own := range sorted(b.Models) {
		models = append(models, strconv.Quote(model)+": "+strconv.Quote(own))
	}
	optional(b.Name != b.Location(), "name", strconv.Quote(b.Name))
	optional(b.APIKey != "", "api_key", job.Redacted)
	optional(b.APIKeyHeader != "", "api_key_header", b.APIKeyHeader)
	optional(len(models) > 0, "models", "{"+strings.Join(models, ", ")+"}")
	optional(b.SpillAfter > 0, "spill_after", b.SpillAfter.String())
	optional(b.MaxConcurrent > 0 || b.Adaptive, "max_concurrent", concurrencyOf(b).String())
	optional(b.RPM > 0, "rpm", formatFloat(b.RPM))
	optional(b.TPM > 0, "tpm", formatFloat(b.TPM))
	return text + "}"
}
