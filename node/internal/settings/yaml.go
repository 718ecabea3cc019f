package settings

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/aquifer-fleet/aquifer/internal/disk/textfile"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/targets"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// File holds what the YAML file configures, and the variables that its values depend on. A program that embeds a node may have
// set the same values in code.
type File struct {
	Targets, Webhooks targets.Targets
	Routes            map[string]routing.Config
	Blank             bool // Read has found a file with nothing but white space

	AttemptTimeout time.Duration // the default of timeout
	RouteBodyBytes int64         // the default of max_body
	Rules          job.Rules     // the hosts that a route may have
	HasRegions     bool          // the node is part of a fleet
	NoWebSockets   bool          // the node records no sessions
	Region         string        // the node's region, for {region} in a backend's URL

	Environment *Environment // for api_key_env
	dir         string       // of the YAML file; a relative api_key_file starts here
}

// Read sets Targets, Webhooks and Routes from the YAML file at path. An empty path is read as an empty file.
func (f *File) Read(path string, r *Report) {
	data, err := os.ReadFile(path)
	if err != nil && path != "" {
		r.AddError("CONFIG_PATH", err)
		return
	}
	f.dir, f.Blank = filepath.Dir(path), path != "" && len(bytes.TrimSpace(data)) == 0
	found, err := f.parse(data)
	if err != nil {
		r.AddError("CONFIG_PATH", fmt.Errorf("%s: %w", path, err))
		return
	}
	for _, p := range found.Problems {
		p.Name += " in " + path
		r.Problems = append(r.Problems, p)
	}
	for _, w := range found.Warnings {
		r.Warnf(w.Name+" in "+path, "%s", w.Text)
	}
}

// parse decodes the contents of a file. The error says why data is not one YAML document.
func (f *File) parse(data []byte) (Report, error) {
	var decoded, checked Report
	doc, err := decode(data, &decoded)
	if err != nil {
		return Report{}, err
	}
	expanded := doc.expandAPIKeys(&decoded)
	doc.fillRegion(f.Region, &decoded)
	doc.expandPerMinute(&decoded)
	f.setLimits(doc)
	doc.check(&checked)
	before := len(checked.Problems)
	f.setRoutes(doc, &checked)
	if len(checked.Problems) == before {
		f.setRouteLimits(doc, &checked)
	}
	restorePaths(expanded, &decoded)
	restorePaths(expanded, &checked)
	decoded.Merge(checked)
	return decoded, nil
}

// Check reports the invalid values of f under the names of the fields of node.Config.
func (f File) Check(r *Report) {
	checkTargets(f.Targets, "Targets", r)
	for name, route := range sorted(f.Routes) {
		f.checkRoute(name, route, "Routes."+RedactURL(name), r)
		n := route.MaxConcurrent
		r.Check(n >= 0 && n <= maxMaxConcurrent, "Routes."+RedactURL(name)+".MaxConcurrent", "0 to 65536", n)
	}
	f.checkServices("Routes.", r)
	checkTargets(f.Webhooks, "Webhooks", r)
}

// document is the YAML file as it is written.
type document struct {
	Defaults  block                 `yaml:"defaults"`
	Upstreams map[string]block      `yaml:"upstreams"` // by host, wildcard or URL
	Targets   map[string]block      `yaml:"targets"`   // another name for upstreams
	Webhooks  block                 `yaml:"webhooks"`
	Pools     map[string]block      `yaml:"pools"` // by pool ID
	Routes    map[string]routeBlock `yaml:"routes"`
}

// decode reads a document, which may be empty. It reports the names and values that it cannot decode, and returns the rest.
func decode(data []byte, r *Report) (doc document, err error) {
	if data, err = textfile.DecodeYAML(data); err != nil {
		return doc, err
	}
	root, err := loadDocument(data)
	if root == nil {
		return doc, err
	}
	normalizeFile(root, r)
	err = root.Load(&doc, yaml.WithKnownFields())
	wrong, ok := errors.AsType[*yaml.LoadErrors](err)
	if !ok {
		return doc, err
	}
	at := make(locations)
	at.add(root, nil)
	for _, e := range wrong.Errors {
		at.report(e, r)
	}
	return doc, nil
}

// loadDocument returns the root of the only document that is not empty, or nil.
func loadDocument(data []byte) (*yaml.Node, error) {
	loader, err := yaml.NewLoader(bytes.NewReader(data))
	if err != nil {
		return nil, err
	}
	var root *yaml.Node
	for {
		var doc yaml.Node
		switch err := loader.Load(&doc); {
		case errors.Is(err, io.EOF):
			return root, nil
		case err != nil:
			return nil, explainSyntax(data, err)
		case len(doc.Content) == 0 || isNull(doc.Content[0]):
		case root != nil:
			return nil, fmt.Errorf("line %d: a second document begins; remove the --- and merge the two", doc.Line)
		default:
			root = doc.Content[0]
		}
	}
}

// sorted iterates over m in the order of its keys.
func sorted[V any](m map[string]V) iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		for _, key := range slices.Sorted(maps.Keys(m)) {
			if !yield(key, m[key]) {
				return
			}
		}
	}
}
