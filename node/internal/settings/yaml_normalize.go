package settings

import (
	"fmt"
	"iter"
	"math"
	"regexp"
	"strconv"
	"strings"
	"unicode"

	"go.yaml.in/yaml/v4"
)

// normalizeFile rewrites common spellings of keys and values into the forms that the decoder accepts. It leaves valid and
// unrecognized text unchanged, so that the decoder's errors quote the original.
func normalizeFile(root *yaml.Node, r *Report) {
	for name, section := range entriesOf(root) {
		respellName(name, keyNames(sectionKeys)...)
		if !listsHosts(name.Value) && name.Value != "routes" && name.Value != "pools" {
			normalizeBlock(section, allKeys, name.Value, r)
			continue
		}
		for host, b := range entriesOf(section) {
			normalizeBlock(b, allKeys, name.Value+"."+RedactURL(host.Value), r)
		}
	}
}

func listsHosts(section string) bool { return section == "upstreams" || section == "targets" }

func normalizeBlock(b *yaml.Node, keys []key, path string, r *Report) {
	for name, value := range entriesOf(b) {
		respellName(name, keyNames(keys)...)
		if name.Value == "backends" {
			normalizeBackends(value, path, r)
		}
		if name.Value == "users" {
			for id, limits := range entriesOf(value) {
				normalizeBlock(limits, userKeys, userPath(path, id.Value), r)
			}
		}
		if name.Value == "weights" {
			for _, weight := range entriesOf(value) {
				normalizeFloat(weight, "")
			}
		}
		if value.Kind != yaml.ScalarNode {
			continue
		}
		if text := ambiguity(value); text != "" {
			r.Warnf(path+"."+name.Value, "%s", text)
		} else if k := findKey(keys, name.Value); k.normalize != nil {
			k.normalize(value, k.unit)
		}
	}
}

// normalizeBackends also turns a bare URL into an entry, as it is left when urls is renamed to backends, and one entry into a list.
func normalizeBackends(list *yaml.Node, route string, r *Report) {
	if list.Kind == yaml.MappingNode || list.Kind == yaml.ScalarNode && !isNull(list) {
		*list = yaml.Node{Kind: yaml.SequenceNode, Tag: "!!seq", Content: []*yaml.Node{new(*list)}}
	}
	for i, entry := range list.Content {
		if entry.Kind == yaml.ScalarNode {
			name := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: "url"}
			list.Content[i] = &yaml.Node{Kind: yaml.MappingNode, Tag: "!!map", Content: []*yaml.Node{name, entry}}
		}
		normalizeBlock(entry, backendKeys, backendPath(route, i), r)
	}
}

// normalizeList turns a single value into a list.
func normalizeList(n *yaml.Node, _ string) {
	if !isNull(n) {
		*n = yaml.Node{Kind: yaml.SequenceNode, Tag: "!!seq", Content: []*yaml.Node{new(*n)}}
	}
}

func normalizeFloat(n *yaml.Node, unit string) {
	if f, ok := parseFloat(n.Value, unit); ok && n.ShortTag() == "!!str" {
		n.Tag, n.Value, n.Style = "!!float", strconv.FormatFloat(f, 'e', -1, 64), 0
	}
}

func normalizeWhole(n *yaml.Node, unit string) {
	if i, ok := parseWhole(strings.TrimSpace(n.Value), unit); ok && n.ShortTag() == "!!str" {
		n.Tag, n.Value, n.Style = "!!int", strconv.FormatInt(i, 10), 0
	}
}

func normalizeBool(n *yaml.Node, _ string) {
	if b, ok := parseBool(n.Value); ok {
		n.Tag, n.Value, n.Style = "!!bool", strconv.FormatBool(b), 0
	}
}

func normalizeWord(n *yaml.Node, _ string) {
	switch word := strings.ToLower(strings.TrimSpace(n.Value)); word {
	case shareByUse, shareByDispatch, hintScopeTarget, hintScopeTenant, batchesLocal, batchesProvider:
		n.Tag, n.Value, n.Style = "!!str", word, 0
	}
}

var leadingZero = regexp.MustCompile(`^\+?0\d+$`)

// ambiguity explains a value that is valid YAML but may not mean what the operator intended; "" for any other value.
// These are warnings, not errors, because files in use may contain them.
func ambiguity(n *yaml.Node) string {
	if isNull(n) {
		return "it has no value, so the default applies; write a value or remove the line"
	}
	var read float64
	if n.ShortTag() == "!!str" || n.Load(&read) != nil {
		return ""
	}
	switch typed, _ := parseFloat(n.Value, ""); {
	case leadingZero.MatchString(n.Value) && typed != read:
		return fmt.Sprintf("YAML reads %s as the octal number %v; write %v or %[2]v", n.Value, read, typed)
	case groupedDigits.MatchString(n.Value) && read == math.Trunc(read):
		return fmt.Sprintf("%s is read as %v; write %s or %[2]v", n.Value, read, strings.ReplaceAll(n.Value, ".", ""))
	}
	return ""
}

// respellName replaces a name with the known one that differs from it only in letter case and word separators.
func respellName(name *yaml.Node, known ...string) {
	letters := func(s string) string {
		return strings.Map(func(r rune) rune {
			if r == '_' || r == '-' || unicode.IsSpace(r) {
				return -1
			}
			return unicode.ToLower(r)
		}, s)
	}
	for _, k := range known {
		if name.Kind == yaml.ScalarNode && letters(name.Value) == letters(k) {
			name.Value = k
		}
	}
}

// entriesOf iterates over the names and values of a mapping, including those that a merge key (<<) spells out. It does
// not follow aliases: an anchored value is visited where it is defined.
func entriesOf(n *yaml.Node) iter.Seq2[*yaml.Node, *yaml.Node] {
	return func(yield func(name, value *yaml.Node) bool) {
		for i := 0; n.Kind == yaml.MappingNode && i+1 < len(n.Content); i += 2 {
			name, value := n.Content[i], n.Content[i+1]
			if name.ShortTag() != "!!merge" {
				if !yield(name, value) {
					return
				}
				continue
			}
			for name, value := range entriesOf(value) {
				if !yield(name, value) {
					return
				}
			}
		}
	}
}

func isNull(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.ShortTag() == "!!null" }
