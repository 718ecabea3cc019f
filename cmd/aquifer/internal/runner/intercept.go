package runner

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/filelock"
	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/intercept"
	"github.com/aquifer-fleet/aquifer/internal/display"
)

// interception is the part of hello for --intercept.
type interception struct {
	Proxy intercept.Settings
	Dir   string            // of the files that the command's variables name
	Bases map[string]string // the routes of --config by base URL
	// Entries is a YAML mapping by API name. It has the keys for the routes that the session adds when a call needs one.
	Entries string
}

// direct points a command's environment at its listener, as base URLs or as a proxy. The caller must call release.
func (p *plan) direct(o Options, env environment, h *hello, address string) (release func(), err error) {
	if !o.Intercept {
		p.apply(env, "http://"+address+"/"+h.Secret)
		return func() {}, nil
	}
	dir, err := newSharedDir()
	if err != nil {
		return nil, err
	}
	i := &interception{Dir: dir.Name(), Bases: p.writtenBases()}
	baseURLs := slices.Concat(slices.Collect(maps.Keys(i.Bases)), slices.Collect(maps.Values(p.origins)), p.likelyURLs())
	if i.Proxy, err = intercept.Prepare(env, address, i.Dir, baseURLs); err != nil {
		dir.release()
		return nil, err
	}
	entries := make(document)
	for _, api := range i.Proxy.APIs {
		entry := p.written.section(api.Name)
		if hasAddress(entry) { // it describes another server
			entry = nil
		}
		entries[api.Name] = entry.with(o.limits())
	}
	text, _ := yaml.Marshal(entries) // they have been decoded from YAML
	i.Entries, h.Intercept = string(text), i
	return dir.release, nil
}

// likelyURLs returns the program's addresses that are very likely those of models. Decrypting any other would pace and replay
// the calls of an unrelated API.
func (p *plan) likelyURLs() (urls []string) {
	for _, a := range p.addresses {
		if a.likely {
			urls = append(urls, a.url)
		}
	}
	return urls
}

// writtenBases returns the routes of --config by the URLs that they lead to.
func (p *plan) writtenBases() map[string]string {
	bases := make(map[string]string)
	for _, route := range slices.Sorted(maps.Keys(p.origins)) {
		if !p.isWritten(route) {
			continue
		}
		for _, u := range append(backendURLs(p.config.section("routes").section(route)), p.origins[route]) {
			bases[strings.TrimSuffix(u, "/")] = route
		}
	}
	return bases
}

// isWritten reports whether a route, whose name may end in a hash, comes from --config.
func (p *plan) isWritten(route string) bool {
	return p.written[route] != nil || p.written[withoutHash(route)] != nil
}

var hashSuffix = regexp.MustCompile(`-[0-9a-f]{6}$`)

// withoutHash returns the name of a route without the hash that plan.add may have appended.
func withoutHash(route string) string { return hashSuffix.ReplaceAllString(route, "") }

// noCallsAdvice says what to try after a run without calls.
func (o Options) noCallsAdvice(passedHosts []string) string {
	switch {
	case len(passedHosts) > 0:
		return "passed through to " + display.Text(strings.Join(passedHosts, ", ")) + "; if one serves a model, name it in a route of --config"
	case o.Intercept:
		return "if the program has called a model, name its host in a route of --config, and check that its client uses HTTPS_PROXY"
	}
	return noCallsAdvice
}

// sharedDir is a directory that aquifer run and the node both lock, because either may outlive the other. If both are killed,
// connect removes it like the directory of a dead node.
type sharedDir struct{ *os.File }

func newSharedDir() (*sharedDir, error) {
	parent, err := lockUserDir()
	if err != nil {
		return nil, err
	}
	defer parent.Close()
	path, err := os.MkdirTemp(parent.Name(), "intercept-")
	if err != nil {
		return nil, err
	}
	return openSharedDir(path)
}

func openSharedDir(path string) (*sharedDir, error) {
	f, err := filelock.Open(path, filelock.LockShared)
	if err != nil {
		return nil, err
	}
	return &sharedDir{f}, nil
}

// release removes the directory, unless the other process still needs it.
func (d *sharedDir) release() {
	_ = d.Close()
	if last, err := filelock.Open(d.Name(), filelock.TryLock); err == nil {
		_, _ = os.RemoveAll(d.Name()), last.Close() // connect tries again
	}
}
