package runner

import (
	"cmp"
	"crypto/sha256"
	"encoding/json/v2"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/intercept"
)

// TargetsVariable maps the base URLs that a command has got to their targets, so that a nested aquifer run finds the targets.
const TargetsVariable = "AQUIFER_RUN_TARGETS"

// defaultsVariable lists the base URL variables that were unset before aquifer run, so that a nested one decides on them again.
const defaultsVariable = "AQUIFER_RUN_DEFAULTS"

// environment holds environment variables by name.
type environment map[string]string

func (e environment) list() (list []string) {
	for _, name := range slices.Sorted(maps.Keys(e)) {
		list = append(list, name+"="+e[name])
	}
	return list
}

// newEnvironment undoes the changes of an enclosing aquifer run, and keeps the command's calls to the node away from a proxy.
func newEnvironment(environ []string) environment {
	env, targets := make(environment), make(map[string]string)
	for _, entry := range environ {
		name, value, _ := strings.Cut(entry, "=")
		env[name] = value
	}
	intercept.Restore(env)
	_ = json.Unmarshal([]byte(env[TargetsVariable]), &targets) // without it there is nothing to undo
	defaults := strings.Fields(env[defaultsVariable])
	for name, value := range env {
		switch target, ok := targets[value]; {
		case ok && slices.Contains(defaults, name):
			delete(env, name)
		case ok:
			env[name] = target
		}
	}
	if cmp.Or(env["HTTP_PROXY"], env["http_proxy"], env["HTTPS_PROXY"], env["https_proxy"], env["ALL_PROXY"], env["all_proxy"]) != "" {
		direct := cmp.Or(env["no_proxy"], env["NO_PROXY"])
		if direct != "*" && !slices.Contains(strings.Split(direct, ","), loopback) {
			direct = strings.TrimPrefix(direct+","+loopback, ",")
		}
		env["no_proxy"], env["NO_PROXY"] = direct, direct
	}
	return env
}

// nodeSetup decides how a node reaches its targets. Only commands with the same setup share a node.
type nodeSetup struct {
	environ []string
	roots   []byte // in PEM, or nil for the system's
}

// forNode returns the command's proxy and root certificates. The node takes nothing else from its environment.
func (e environment) forNode() nodeSetup {
	all := cmp.Or(e["all_proxy"], e["ALL_PROXY"])
	env := environment{
		"HTTPS_PROXY": cmp.Or(e["https_proxy"], e["HTTPS_PROXY"], all), "HTTP_PROXY": cmp.Or(e["http_proxy"], e["HTTP_PROXY"], all),
	}
	if env["HTTPS_PROXY"]+env["HTTP_PROXY"] != "" {
		env["AQUIFER_EGRESS_PROXY"], env["NO_PROXY"] = "true", e["NO_PROXY"]
	}
	return nodeSetup{env.list(), intercept.TrustedRoots(e)}
}

// plan is the routes of one command.
type plan struct {
	versionPaths map[string]string // see findVersionPaths
	launcher     bool              // see isLauncher

	config   document
	bindings map[string]binding // by variable
	origins  map[string]string  // by route
	warnings []string
	apiKeys  environment // see takeAPIKeys
	written  document    // the routes of --config

	addresses []modelAddress      // that the program may use
	hidden    map[string][]string // see reportHidden
}

// binding is a base URL and its path at the node.
type binding struct{ target, path string }

// newPlan has a route for each entry of the YAML file, and for each provider that the file does not name.
func newPlan(o Options, env environment) (*plan, error) {
	config, err := readDocument(o.Config)
	if err != nil {
		return nil, err
	}
	p := &plan{config: config, bindings: make(map[string]binding), origins: make(map[string]string), hidden: make(map[string][]string)}
	written := config.section("routes")
	config["routes"], p.written = document{}, written
	p.apiKeys = takeAPIKeys(written, o.Config, env)
	var files []programFile
	if !o.batch {
		files = findProgramFiles(o.Command, o.Config, env)
	}
	p.addresses = findAddresses(files, env, withProvidersOf(written))
	if o.batch { // it reads no other variables
		p.addresses = slices.DeleteFunc(p.addresses, func(a modelAddress) bool { return !a.exported })
	}
	p.launcher = isLauncher(files)
	for _, v := range withProvidersOf(written) {
		entry := written.section(v.route)
		target, warning := v.target(entry, env)
		switch {
		case warning != "":
			p.warnings = append(p.warnings, warning)
		case o.Intercept: // it sets no base URL, so it hides no address
			target = cmp.Or(target, v.url)
		case target == "":
			target = p.defaultTarget(v)
		}
		if target != "" {
			p.add(v, target, entry.with(o.limits()))
			addPlaceholderKey(v, entry, env)
		}
	}
	p.reportHidden()
	p.addOpenAIAlias(env, files)
	if !o.Intercept {
		p.versionPaths = p.findVersionPaths()
	}
	return p, nil
}

// target returns the base URL that the user has given the variable's route, or "". After a warning, the variable must stay as it is.
func (v provider) target(entry document, env environment) (target, warning string) {
	if entry["pool"] != nil {
		return "", fmt.Sprintf("calls to %s bypass the node: a temporary node has no registered members, so its route needs urls", v.variable)
	}
	target, _ = entry["url"].(string)
	if target = cmp.Or(target, firstBackend(entry)); target == "" && listedBackends(entry) != nil {
		return "", fmt.Sprintf("calls to %s bypass the node: its urls or backends must be a list with a URL in each entry", v.variable)
	}
	if u, err := url.Parse(target); err == nil && u.Host != "" && v.route == "openai" && strings.Trim(u.Path, "/") == "" {
		target = strings.TrimSuffix(target, "/") + "/v1" // a node's file names the host, and its clients add /v1
	}
	if target = cmp.Or(target, strings.TrimSpace(env[v.variable])); target != "" {
		u, err := url.Parse(target)
		isHTTP := err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Host != ""
		if !isHTTP || u.User != nil || u.RawQuery != "" {
			return "", fmt.Sprintf("calls to %s bypass the node: its URL must be http or https, without credentials and query", v.variable)
		}
	}
	return target, ""
}

// add adds a route to the target's origin, because an API may have paths beside its base URL. The name of a route includes a hash of
// an origin other than the default, so that commands with different base URLs can share a node.
func (p *plan) add(v provider, target string, entry document) {
	if first := strings.TrimSuffix(firstBackend(entry), "/"); first != "" { // each backend keeps its own path
		name := fmt.Sprintf("%s-%.3x", v.route, sha256.Sum256(fmt.Append(nil, listedBackends(entry))))
		p.config.section("routes")[name], p.origins[name] = entry, first
		p.bindings[v.variable] = binding{target, "/via/" + name + strings.TrimPrefix(target, first)}
		return
	}
	u, _ := url.Parse(target) // provider.target has checked it
	name, origin := v.route, u.Scheme+"://"+u.Host
	if !slices.ContainsFunc(providers, func(d provider) bool { return d.route == name && strings.TrimSuffix(d.url, "/v1") == origin }) {
		name = fmt.Sprintf("%s-%.3x", name, sha256.Sum256([]byte(origin)))
	}
	p.config.section("routes")[name] = entry.with(document{"url": origin})
	p.origins[name] = origin
	p.bindings[v.variable] = binding{target, "/via/" + name + u.EscapedPath()}
}

// apply points the variables at the node's address base.
func (p *plan) apply(env environment, base string) {
	targets := make(map[string]string)
	var defaults []string
	for _, variable := range slices.Sorted(maps.Keys(p.bindings)) {
		b := p.bindings[variable]
		if env[variable] == "" && isDefaultURL(b.target) {
			defaults = append(defaults, variable)
		}
		address := base + withOrigin(b.path, p.origins)
		env[variable], targets[address] = address, b.target
	}
	env[defaultsVariable] = strings.Join(defaults, " ")
	text, _ := json.Marshal(targets, json.Deterministic(true)) // fails only for a URL that is not UTF-8
	env[TargetsVariable] = string(text)
}
