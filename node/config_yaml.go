package node

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"
)

// decodeTargets reads the YAML file, which may be empty. The error says why the file is not one YAML document. The
// problems are names and values that could not be decoded; the rest of the file is still returned.
func decodeTargets(data []byte) (targetsFile, []Problem, error) {
	var f targetsFile
	root, err := loadDocument(data)
	if root == nil {
		return f, nil, err
	}
	f.warnings = normalizeFile(root)
	err = root.Load(&f, yaml.WithKnownFields())
	var wrong *yaml.LoadErrors
	if !errors.As(err, &wrong) {
		return f, nil, err
	}
	at := make(locations)
	at.add(root, nil)
	var problems []Problem
	for _, e := range wrong.Errors {
		problems = append(problems, at.problem(e))
	}
	return f, problems, nil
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
	if n.Kind != yaml.MappingNode {
		return
	}
	for i := 0; i+1 < len(n.Content); i += 2 {
		key := n.Content[i]
		below := append(path[:len(path):len(path)], shownURL(key.Value))
		at.add(n.Content[i+1], below)
		at[yaml.Mark{Line: key.Line, Column: key.Column}] = location{path: below, value: key.Value, name: true}
	}
}

// problem turns an error of the decoder into a path, a rule and a value.
func (at locations) problem(e *yaml.LoadError) Problem {
	s := at[yaml.Mark{Line: e.Mark.Line, Column: e.Mark.Column}]
	p := Problem{Name: strings.Join(s.path, ".")}
	if p.Name == "" {
		p.Name = "line " + strconv.Itoa(e.Mark.Line)
	}
	switch {
	case s.name && strings.Contains(e.Message, "already defined"):
		p.Err = badName("unique")
	case s.name:
		p.Err = badName(s.rule())
	default:
		p.Rule, p.Value = s.rule()+s.hint(), s.value
	}
	return p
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
	return numberHint(s.value, unitOf(s.path[len(s.path)-1]))
}

// rule describes what the file must contain at the location.
func (s location) rule() string {
	depth := len(s.path)
	if s.name {
		depth-- // the rule for a key depends on the block that contains it
	}
	inHost := depth > 0 && (listsHosts(s.path[0]) || s.path[0] == poolsSection)
	switch {
	case depth > 0 && s.path[0] == "routes":
		return s.routeRule(depth)
	case depth == 0 && s.name:
		return "one of defaults, upstreams (or targets), webhooks, routes, pools"
	case depth == 0:
		return "a block of defaults, upstreams and webhooks"
	case depth == 1 && s.path[0] == poolsSection:
		return "a block with an entry for each pool"
	case inHost && depth == 1 && s.name:
		return hostRule
	case inHost && depth == 1:
		return "a block with an entry for each host"
	case s.name:
		return "one of " + blockKeys
	case depth == 1 || inHost && depth == 2:
		return "a block of " + blockKeys
	}
	return s.keyRule(depth)
}

const blockKeys = "rps, max_concurrent, timeout, slow_start, share_by, shared, cost, cost_per_minute, weights, learn_limits, hint_scope"

// keyRule is rule for the value of a key in a block.
func (s location) keyRule(depth int) string {
	switch leaf := s.path[depth-1]; {
	case depth > 2 && s.path[depth-2] == "weights":
		return weightRule()
	case leaf == "weights":
		return "a block with a number for each user"
	case leaf == "cost":
		return costRule
	case leaf == "cost_per_minute":
		return costPerMinuteRule()
	case leaf == "rps":
		return rpsRule()
	case leaf == "max_concurrent":
		return maxConcurrentRule()
	case leaf == "slow_start", leaf == "shared", leaf == "learn_limits":
		return "true or false"
	case leaf == "share_by":
		return shareByRule
	case leaf == "hint_scope":
		return hintScopeRule
	default:
		return timeoutRule()
	}
}
