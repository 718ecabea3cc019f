package intercept

import (
	"cmp"
	"crypto/rand"
	_ "embed"
	"encoding/json/v2"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// RestoreVariable records what Prepare has changed, so that a nested aquifer run finds the user's own proxy and certificates.
const RestoreVariable = "AQUIFER_RUN_INTERCEPT"

// proxyUser is the user name in the proxy's URL.
const proxyUser = "aquifer"

// credentialHosts give cloud SDKs their credentials. The SDKs expect to reach them without a proxy.
var credentialHosts = []string{"169.254.169.254", "169.254.170.2", "169.254.170.23", "metadata.google.internal"}

//go:embed preload.cjs
var preload string

// Settings are what a Proxy needs. They hold the CA's key, so they must never be written to a file.
type Settings struct {
	Password    string
	APIs        []API
	Certificate []byte // the CA's, in DER
	Key         []byte
}

// change is the value that Prepare has given a variable, and the previous one, which is nil if the variable was not set.
type change struct {
	Value    string
	Previous *string
}

// Prepare creates a CA, and changes a command's environment so that its clients use the proxy at an address. The proxy decrypts the
// known APIs and the hosts of baseURLs. The files that the variables name are written to dir.
func Prepare(env map[string]string, address, dir string, baseURLs []string) (s Settings, err error) {
	named := namedAPIs(baseURLs, env)
	s = Settings{Password: rand.Text(), APIs: slices.Concat([]API{localOllama}, named)}
	if s.Certificate, s.Key, err = newCA(hostsOf(s.APIs)); err != nil {
		return s, err
	}
	roots, err := fullBundle(s.Certificate, env)
	if err != nil {
		return s, err
	}
	full, extra, module := filepath.Join(dir, "roots.pem"), filepath.Join(dir, "extra-roots.pem"), filepath.Join(dir, "preload.cjs")
	if err := errors.Join(
		os.WriteFile(full, roots, 0o600), os.WriteFile(extra, extraBundle(s.Certificate, env), 0o600),
		os.WriteFile(module, s.preloadModule(address), 0o600),
	); err != nil {
		return s, err
	}
	proxy := url.URL{Scheme: "http", User: url.UserPassword(proxyUser, s.Password), Host: address}
	changes := make(map[string]change)
	set := func(value string, names ...string) {
		for _, name := range names {
			c := change{Value: value}
			if previous, ok := env[name]; ok {
				c.Previous = &previous
			}
			env[name], changes[name] = value, c
		}
	}
	inUse := apisInUse(named, mayListen(ollamaPort))
	set(proxy.String(), "HTTPS_PROXY", "https_proxy")
	if needsHTTPProxy(env, inUse) {
		set(proxy.String(), "HTTP_PROXY", "http_proxy")
	}
	set(noProxy(cmp.Or(env["no_proxy"], env["NO_PROXY"]), hostsOf(inUse)), "NO_PROXY", "no_proxy")
	set(full, bundleVariables...)
	set(extra, extraVariables...)
	set(strings.TrimSpace(env["NODE_OPTIONS"]+" --require "+strconv.Quote(module)), "NODE_OPTIONS")
	record, err := json.Marshal(changes, json.Deterministic(true))
	env[RestoreVariable] = string(record)
	return s, err
}

// Restore undoes the Prepare of an enclosing run. It keeps a variable that has been changed since.
func Restore(env map[string]string) {
	var changes map[string]change
	_ = json.Unmarshal([]byte(env[RestoreVariable]), &changes) // without it there is nothing to undo
	delete(env, RestoreVariable)
	for name, c := range changes {
		switch {
		case env[name] != c.Value:
		case c.Previous == nil:
			delete(env, name)
		default:
			env[name] = *c.Previous
		}
	}
}

// preloadModule returns the module for Node.js.
func (s Settings) preloadModule(address string) []byte {
	var origins []string
	for _, api := range s.APIs {
		origins = append(origins, api.Origins...)
	}
	host, port, _ := net.SplitHostPort(address) // it is a listener's
	return fmt.Appendf([]byte(preload), "\ninstall({ host: %q, port: %s }, %q, new RegExp(%q));\n",
		host, port, authorization(s.Password), expression(origins...))
}

// noProxy returns the command's NO_PROXY. It drops the entries that would hide a decrypted host. The proxy still applies them when it
// chooses between the user's proxy and a direct connection.
func noProxy(list string, decrypted []string) string {
	entries := strings.FieldsFunc(list, func(r rune) bool { return r == ',' || r == ' ' })
	entries = slices.DeleteFunc(entries, func(entry string) bool {
		return slices.ContainsFunc(decrypted, func(host string) bool { return covers(entry, host) })
	})
	return strings.Join(append(entries, credentialHosts...), ",")
}

// covers reports whether an entry of NO_PROXY applies to a host, which may have wildcards.
func covers(entry, host string) bool {
	if network, err := netip.ParsePrefix(entry); err == nil {
		addr, err := netip.ParseAddr(host)
		return err == nil && network.Contains(addr)
	}
	if name, _, err := net.SplitHostPort(entry); err == nil {
		entry = name
	}
	domain := strings.ToLower(strings.Trim(entry, "*.[]"))
	// The domain may have fewer labels than the host, and a wildcard among them.
	labels := strings.Split(host, ".")
	suffix := strings.Join(labels[max(len(labels)-strings.Count(domain, ".")-1, 0):], ".")
	return entry == "*" || regexp.MustCompile(expression(suffix)).MatchString(domain)
}
