package settings

import (
	"cmp"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/testkit/manual"
)

func TestEveryYAMLKeyIsDescribed(t *testing.T) {
	for block, keys := range map[reflect.Type][]key{
		reflect.TypeFor[document]():     sectionKeys,
		reflect.TypeFor[block]():        blockKeys,
		reflect.TypeFor[routeBlock]():   allKeys,
		reflect.TypeFor[backendBlock](): backendKeys,
		reflect.TypeFor[userBlock]():    userKeys,
	} {
		fields := slices.DeleteFunc(reflect.VisibleFields(block), func(f reflect.StructField) bool { return f.Anonymous })
		for _, f := range fields {
			if name := f.Tag.Get("yaml"); !strings.HasSuffix(findKey(keys, name).doc, ".") {
				t.Errorf("%s of %s needs a key with a sentence in doc", name, block)
			}
		}
		if len(keys) != len(fields) {
			t.Errorf("%s has %d fields and %d keys", block, len(fields), len(keys))
		}
	}
}

func TestReferenceOfYAMLKeys(t *testing.T) {
	var sections [][]string
	for _, k := range sectionKeys {
		sections = append(sections, []string{manual.Code(k.name), k.doc})
	}
	manual.Check(t, "settings.md", "sections", manual.Table(sections, "Section", "Meaning"))

	plain := strings.NewReplacer("[", `\[`, "*", `\*`)
	for part, keys := range map[string][]key{"limits": blockKeys, "routes": routeKeys, "backends": backendKeys, "users": userKeys} {
		var rows [][]string
		for _, k := range keys {
			rows = append(rows, []string{manual.Code(k.name), cmp.Or(k.preset, "–"), plain.Replace(k.rule), k.doc})
		}
		manual.Check(t, "settings.md", part, manual.WithLinks(manual.Table(rows, "Setting", "Default", "Values", "Meaning")))
	}
}
