package settings

import (
	"bytes"
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"
)

// explainSyntax replaces the parser's error when the file has a common mistake that the parser does not name.
func explainSyntax(data []byte, err error) error {
	mistakes := []struct{ pattern, message string }{
		{"^```", "remove the Markdown code fence"},
		{`^ *\t\s*[^\s#]`, "YAML does not allow tabs for indentation; use spaces"},
		{`^[^#]*\x{a0}`, "the line has a no-break space (U+00A0); use plain spaces"},
		{`^(?:[^#]*[{,])?\s*\*(?:\.|\s*:)`, `a name that begins with * needs quotes, as in "*.example.com"`},
		{`^(?:[^#]*[{,])?\s*\[[[:xdigit:]:.]+\]:\d`, `an IPv6 address needs quotes, as in "[::1]:8080"`},
		{`^\s*[A-Za-z_]+(?::[^\s:]+|\s*=[^:]*)\s*$`, `a name needs a colon and a space before its value, as in "rps: 5"`},
	}
	for _, m := range mistakes {
		pattern := regexp.MustCompile(m.pattern)
		for i, line := range bytes.Split(data, []byte("\n")) {
			if pattern.Match(line) {
				return fmt.Errorf("line %d: %s", i+1, m.message)
			}
		}
	}
	return err
}

// location is a key or a value in the YAML file.
type location struct {
	path   []string
	value  string
	name   bool
	scalar bool // value is the file's own text
}

// locations maps the decoder's line and column positions to readable paths.
type locations map[yaml.Mark]location

// add records a value and everything below it. A block mapping has the same position as its first key. The key is recorded
// last and wins, because the decoder rejects keys more often than whole mappings.
func (at locations) add(n *yaml.Node, path []string) {
	s := location{path: path, value: n.Value, scalar: n.Kind == yaml.ScalarNode}
	switch n.Kind {
	case yaml.SequenceNode:
		s.value = "a list"
	case yaml.MappingNode:
		s.value = "a block"
	}
	at[yaml.Mark{Line: n.Line, Column: n.Column}] = s
	if n.Kind == yaml.SequenceNode {
		for i, item := range n.Content {
			at.add(item, itemPath(path, i))
		}
		at[yaml.Mark{Line: n.Line, Column: n.Column}] = s
	}
	if n.Kind != yaml.MappingNode {
		return
	}
	for i := 0; i+1 < len(n.Content); i += 2 {
		key := n.Content[i]
		below := append(path[:len(path):len(path)], RedactURL(key.Value))
		at.add(n.Content[i+1], below)
		at[yaml.Mark{Line: key.Line, Column: key.Column}] = location{path: below, value: key.Value, name: true}
	}
}

// itemPath returns the path of an item of the list at path. Only a backend has an index, because the value identifies any other item.
func itemPath(path []string, i int) []string {
	if len(path) != 3 || path[2] != "backends" {
		return path
	}
	return []string{path[0], path[1], backendItem(i)}
}

// report turns an error of the decoder into a path, a rule and a value.
func (at locations) report(e *yaml.LoadError, r *Report) {
	s := at[yaml.Mark{Line: e.Mark.Line, Column: e.Mark.Column}]
	switch name := cmp.Or(strings.Join(s.path, "."), "line "+strconv.Itoa(e.Mark.Line)); {
	case s.name && strings.Contains(e.Message, "already defined"):
		r.AddError(name, badName("unique"))
	case s.name && len(s.path) == 3 && s.path[0] == "routes" && s.value == "regions":
		r.AddError(name, errRegionsOutsideBackends)
	case s.name:
		r.AddError(name, badName(s.rule()))
	default:
		r.Reject(name, s.rule()+s.hint(), s.value)
	}
}

// badName returns the error for an invalid key. It omits the key, because the path of the Problem ends with it.
func badName(rule string) error { return fmt.Errorf("the name must be %s", rule) }

// hint says how to fix a value that was rejected; it may be empty.
func (s location) hint() string {
	switch {
	case strings.ContainsAny(s.value, "“”‘’"):
		return " (remove the typographic quotes)"
	case !s.scalar || len(s.path) == 0:
		return ""
	case strings.HasPrefix(s.rule(), "a block") && strings.ContainsAny(s.value, ":="):
		return " (write a colon and a space after each name)"
	}
	return numberHint(s.value, findKey(slices.Concat(allKeys, backendKeys), s.path[len(s.path)-1]).unit)
}

// rule describes what the file must contain at the location.
func (s location) rule() string {
	depth := len(s.path)
	if s.name {
		depth-- // the rule for a key depends on the block that contains it
	}
	inHost := depth > 0 && (listsHosts(s.path[0]) || s.path[0] == "pools")
	switch {
	case depth > 0 && s.path[0] == "routes":
		return s.routeRule(depth)
	case depth == 0 && s.name:
		return "one of defaults, upstreams (or targets), webhooks, routes, pools"
	case depth == 0:
		return "a block of defaults, upstreams and webhooks"
	case depth == 1 && s.path[0] == "pools":
		return "a block with an entry for each pool"
	case inHost && depth == 1 && s.name:
		return hostRule
	case inHost && depth == 1:
		return "a block with an entry for each host"
	case s.name:
		return "one of " + strings.Join(keyNames(blockKeys), ", ")
	case depth == 1 || inHost && depth == 2:
		return "a block of " + strings.Join(keyNames(blockKeys), ", ")
	}
	return s.keyRule(depth)
}

// routeRule is rule for the routes section. depth counts the enclosing keys.
func (s location) routeRule(depth int) string {
	switch {
	case depth == 1 && s.name:
		return routeNameRule
	case depth == 1:
		return "a block with an entry for each route"
	case depth == 2 && s.name:
		return "one of " + strings.Join(keyNames(slices.Concat(routeKeys, limitKeys)), ", ")
	case depth == 2:
		return `a block of url and optional limits, such as {url: "https://api.example.com"}`
	case strings.HasPrefix(s.path[2], "backends["):
		return s.entryRule(backendKeys, s.path[3:depth])
	case s.path[2] == "users" && depth > 3:
		return s.entryRule(userKeys, s.path[4:depth])
	}
	return cmp.Or(findKey(routeKeys, s.path[2]).rule, s.keyRule(depth))
}

// entryRule is rule for an entry under backends or users. within holds the enclosing keys inside the entry.
func (s location) entryRule(keys []key, within []string) string {
	switch {
	case len(within) > 0:
		return findKey(keys, within[0]).rule
	case s.name:
		return "one of " + strings.Join(keyNames(keys), ", ")
	}
	return "a block of " + strings.Join(keyNames(keys), ", ")
}

// keyRule is rule for the value of a key in a block.
func (s location) keyRule(depth int) string {
	if depth > 2 && s.path[depth-2] == "weights" {
		return weightRule
	}
	return cmp.Or(findKey(blockKeys, s.path[depth-1]).rule, timeoutRule)
}
