package runner

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// placeholderKey is the API key of a command that has none, for a route whose backends have their own. SDKs do not start without one.
const placeholderKey = "set-by-aquifer-run"

// backendURLs returns the URLs that a route lists under urls or backends, without the prefix dns+.
func backendURLs(entry document) (urls []string) {
	plain, _ := entry["urls"].([]any)
	blocks, _ := entry["backends"].([]any)
	for _, backend := range slices.Concat(plain, blocks) {
		if block, ok := backend.(document); ok {
			backend = block["url"]
		}
		if u, ok := backend.(string); ok {
			urls = append(urls, strings.TrimPrefix(u, "dns+"))
		}
	}
	return urls
}

// firstBackend returns the URL that stands for a route's backends, or "". It prefers one without a path, which shows that the
// clients add the API's version.
func firstBackend(entry document) string {
	urls := backendURLs(entry)
	if urls == nil {
		return ""
	}
	i := slices.IndexFunc(urls, func(text string) bool {
		u, err := url.Parse(text)
		return err == nil && strings.Trim(u.Path, "/") == ""
	})
	return urls[max(i, 0)]
}

// ModelRoutes returns the target's URL for each route of a YAML file, except those with api: http. A pool's URL is "". Unlike a
// node, it needs no API key to read the file.
func ModelRoutes(path string) (map[string]string, error) {
	config, err := readDocument(path)
	if err != nil {
		return nil, err
	}
	routes, targets := config.section("routes"), make(map[string]string)
	for name := range routes {
		if entry := routes.section(name); entry["api"] != "http" {
			target, _ := entry["url"].(string)
			targets[name] = cmp.Or(target, firstBackend(entry))
		}
	}
	return targets, nil
}

// listedBackends returns the value of urls or backends, or nil.
func listedBackends(entry document) any {
	if entry["urls"] != nil {
		return entry["urls"]
	}
	return entry["backends"]
}

// takeAPIKeys rewrites the backends in the YAML file at path for the node, which has neither the command's environment nor its
// directory. It returns the API keys by the names of variables that it has put into routes.
func takeAPIKeys(routes document, path string, env environment) environment {
	keys := make(environment)
	for name := range routes {
		moveKeyToBackend(routes.section(name))
		for _, b := range respellBackends(routes.section(name)) {
			if file, ok := b["apikeyfile"].(string); ok && !filepath.IsAbs(file) {
				b["apikeyfile"] = besideFile(path, file)
			}
			if variable, ok := b["apikeyenv"].(string); ok && env[variable] != "" { // the node reports one that is unset
				// Commands share a node, and may have different values in one variable.
				unique := fmt.Sprintf("%s_%.6X", variable, sha256.Sum256([]byte(env[variable])))
				b["apikeyenv"], keys[unique] = unique, env[variable]
			}
		}
	}
	return keys
}

// moveKeyToBackend turns a url with an API key beside it into one backend, as the node would. The API key then cannot follow a base
// URL that the command's environment sets.
func moveKeyToBackend(entry document) {
	hasKey := entry["apikeyenv"] != nil || entry["apikeyfile"] != nil
	if !hasKey || entry["url"] == nil || listedBackends(entry) != nil {
		return
	}
	backend := document{}
	for _, key := range []string{"url", "apikeyenv", "apikeyfile", "apikeyheader"} {
		if value, ok := entry[key]; ok {
			backend[key] = value
			delete(entry, key)
		}
	}
	entry["backends"] = []any{backend}
}

// besideFile returns the absolute path of name, which is relative to the file at path. A name of no file stays as it is, because it
// may be an API key, which the node's error would then omit.
func besideFile(path, name string) string {
	full, err := filepath.Abs(filepath.Join(filepath.Dir(path), name))
	if err == nil {
		_, err = os.Stat(full)
	}
	if err != nil {
		return name
	}
	return full
}

// respellBackends respells the keys of the blocks under a route's backends, and returns those blocks.
func respellBackends(entry document) (blocks []document) {
	list, isList := entry["backends"].([]any)
	if !isList && entry["backends"] != nil { // a single entry
		list = []any{entry["backends"]}
		entry["backends"] = list
	}
	for i, item := range list {
		if block := (document{"item": item}).section("item"); block != nil {
			blocks = append(blocks, block.respelled())
			list[i] = blocks[len(blocks)-1]
		}
	}
	return blocks
}

// addPlaceholderKey sets NAME_API_KEY for a route whose backends have API keys, unless the command has that variable.
func addPlaceholderKey(v provider, entry document, env environment) {
	hasKey := func(b document) bool { return b["apikeyenv"] != nil || b["apikeyfile"] != nil }
	variable := keyVariable(v.route)
	if env[variable] == "" && slices.ContainsFunc(respellBackends(entry), hasKey) {
		env[variable] = placeholderKey
	}
}

// exportAPIKeys puts the API keys of a command into the node's own environment, from which a reload reads them. Unlike the YAML
// file, that is not on disk.
func exportAPIKeys(keys environment) error {
	for name, key := range keys {
		if err := os.Setenv(name, key); err != nil {
			return err
		}
	}
	return nil
}
