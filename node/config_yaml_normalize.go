package node

import (
	"fmt"
	"iter"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"go.yaml.in/yaml/v4"
)

// normalizeFile rewrites common spellings of keys and values into the forms that the decoder accepts. It leaves valid and
// unrecognized text unchanged, so that the decoder's errors quote the original.
func normalizeFile(root *yaml.Node) []Warning {
	var warnings []Warning
	for name, section := range entriesOf(root) {
		respellName(name, "defaults", "upstreams", "targets", "webhooks", "routes", poolsSection)
		if !listsHosts(name.Value) && name.Value != "routes" && name.Value != poolsSection {
			warnings = append(warnings, normalizeBlock(section, name.Value)...)
			continue
		}
		for host, b := range entriesOf(section) {
			warnings = append(warnings, normalizeBlock(b, name.Value+"."+shownURL(host.Value))...)
		}
	}
	return warnings
}

func listsHosts(section string) bool { return section == "upstreams" || section == "targets" }

func normalizeBlock(b *yaml.Node, path string) []Warning {
	var warnings []Warning
	for name, value := range entriesOf(b) {
		respellName(name, "url", "max_wait", "max_body")
		respellName(name, strings.Split(blockKeys, ", ")...)
		if name.Value == "weights" {
			for _, weight := range entriesOf(value) {
				normalizeValue("weight", weight)
			}
		}
		if value.Kind != yaml.ScalarNode {
			continue
		}
		if text := ambiguity(value); text != "" {
			warnings = append(warnings, Warning{Name: path + "." + name.Value, Text: text})
			continue
		}
		normalizeValue(name.Value, value)
	}
	return warnings
}

func normalizeValue(name string, n *yaml.Node) {
	set := func(tag, value string) { n.Tag, n.Value, n.Style = tag, value, 0 }
	text := strings.TrimSpace(n.Value)
	isText := n.ShortTag() == "!!str"
	switch name {
	case "rps", "cost_per_minute", "weight":
		if f, ok := parseFloat(text, unitOf(name)); ok && isText {
			set("!!float", strconv.FormatFloat(f, 'e', -1, 64))
		}
	case "max_concurrent", "timeout", "max_wait", "max_body":
		if i, ok := parseWhole(text, unitOf(name)); ok && isText {
			set("!!int", strconv.FormatInt(i, 10))
		}
	case "slow_start", "shared", "learn_limits":
		if b, ok := parseBool(text); ok {
			set("!!bool", strconv.FormatBool(b))
		}
	case "share_by", "hint_scope":
		if word := strings.ToLower(text); slices.Contains([]string{shareByUse, shareByDispatch, hintScopeTarget, hintScopeTenant}, word) {
			set("!!str", word)
		}
	}
}

// unitOf returns the unit of a YAML key, in the form of a unit tag.
func unitOf(name string) string {
	switch name {
	case "rps":
		return "requests/s"
	case "timeout", "max_wait":
		return "s"
	case "max_body":
		return "bytes"
	}
	return ""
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
