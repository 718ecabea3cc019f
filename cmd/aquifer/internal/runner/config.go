package runner

import (
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/aquifer-fleet/aquifer/internal/disk/textfile"
)

// routeDefaults apply to each route unless a command sets the key. A command has no other provider to fall back on, so its calls
// wait as long as a node allows. The names are spelled as readDocument leaves them.
var routeDefaults = document{"maxwait": "1h", "resumefor": "60s"}

// document is a mapping of a node's YAML file. The node validates the values.
type document map[string]any

// readDocument reads a YAML file. An empty path is read as an empty file.
func readDocument(path string) (document, error) {
	if path == "" {
		return document{}, nil
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("--config: %w", err)
	}
	if text, err = textfile.DecodeYAML(text); err != nil {
		return nil, fmt.Errorf("--config: %s: %w", path, err)
	}
	var d document
	if err := yaml.Unmarshal(text, &d); err != nil {
		return nil, fmt.Errorf("--config: %s: %w", path, err)
	}
	d = d.respelled()
	routes := d.section("routes")
	if routes == nil && d["routes"] != nil {
		return nil, fmt.Errorf("--config: routes in %s must be a block of routes by name, got %v", path, d["routes"])
	}
	for name, entry := range routes {
		if routes.section(name) == nil {
			return nil, fmt.Errorf("--config: routes.%s in %s must be a block of keys, got %v", name, path, entry)
		}
		routes[name] = routes.section(name).respelled()
	}
	return d, nil
}

// respelled returns d with its keys in lower case and without separators. The node accepts that spelling too.
func (d document) respelled() document {
	plain := make(document, len(d))
	for key, value := range d {
		plain[strings.ToLower(strings.NewReplacer("_", "", "-", "", " ", "").Replace(key))] = value
	}
	return plain
}

// section returns the mapping under a key, or nil.
func (d document) section(key string) document {
	if m, ok := d[key].(map[string]any); ok {
		return m
	}
	m, _ := d[key].(document)
	return m
}

// sameLimit maps a key to the other key that sets the same limit. The node rejects an entry with both.
var sameLimit = map[string]string{"rps": "rpm", "rpm": "rps", "costperminute": "tpm", "tpm": "costperminute"}

// with returns a copy of d with the values of other. Mappings are merged.
func (d document) with(other document) document {
	merged := make(document, len(d))
	maps.Copy(merged, d)
	for key, alternative := range sameLimit {
		if other[key] != nil {
			delete(merged, alternative)
		}
	}
	for key, value := range other {
		if section := other.section(key); section != nil {
			value = d.section(key).with(section)
		}
		merged[key] = value
	}
	return merged
}

// mergeConfigs returns the YAML file for the commands' files. For a key that several set, the last wins.
func mergeConfigs(configs []string) ([]byte, error) {
	merged := document{}
	for _, text := range configs {
		var d document
		if err := yaml.Unmarshal([]byte(text), &d); err != nil {
			return nil, err
		}
		merged = merged.with(d)
	}
	routes := merged.section("routes")
	for name := range routes {
		routes[name] = routeDefaults.with(routes.section(name))
	}
	// A person waits for the command, and can continue a batch later. Its lines must fail, so that it stops and names the error.
	if defaults := merged.section("defaults"); defaults != nil || merged["defaults"] == nil {
		merged["defaults"] = document{"holdwhiledown": 0}.with(defaults.respelled())
	}
	return yaml.Marshal(merged)
}

// nameFlags rewrites a list of problems, so that an invalid flag appears once under its own name and not for each route.
func (o Options) nameFlags(problems string) string {
	for _, f := range []struct{ flag, key, value string }{
		{"--rps", "rps", o.RPS}, {"--tpm", "cost_per_minute", o.TPM},
		{"--max-concurrent", "max_concurrent", o.MaxConcurrent}, {"--max-wait", "max_wait", o.MaxWait},
	} {
		if f.value != "" {
			problems = regexp.MustCompile(`(?m)^  routes\.\S+\.`+f.key).ReplaceAllLiteralString(problems, "  "+f.flag)
		}
	}
	var distinct []string
	for line := range strings.SplitSeq(problems, "\n") {
		if !slices.Contains(distinct, line) {
			distinct = append(distinct, line)
		}
	}
	return strings.Join(distinct, "\n")
}

// limits returns the keys that the flags set for every route.
func (o Options) limits() document {
	limits := document{"rps": o.RPS, "maxconcurrent": o.MaxConcurrent, "maxwait": o.MaxWait}
	maps.DeleteFunc(limits, func(_ string, value any) bool { return value == "" })
	if o.TPM != "" {
		limits["cost"], limits["costperminute"] = "llm_tokens", o.TPM
	}
	return limits
}

// hasAddress reports whether an entry under routes names its own target.
func hasAddress(entry document) bool {
	return entry["url"] != nil || listedBackends(entry) != nil || entry["pool"] != nil
}
