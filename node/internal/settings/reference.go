package settings

import (
	"cmp"
	"fmt"
	"reflect"
	"regexp"
	"strings"
)

// A struct tag cannot have backticks, so the reference adds them to a variable's name, and to a value that starts a sentence.
var (
	variableInText = regexp.MustCompile(`\b[A-Z][A-Z0-9]*_[A-Z0-9_]+\b`)
	leadingValue   = regexp.MustCompile(`(^|\. )([a-z][a-z0-9-]*)(:? )`)
)

// Reference returns the settings that are not hidden as Markdown tables, one for each section.
func (l List) Reference() string {
	var b strings.Builder
	var section string
	for _, s := range l {
		if s.Hidden() {
			continue
		}
		if s.Section != section {
			section = s.Section
			fmt.Fprintf(&b, "\n### %s\n\n| Variable | Default | Values | Meaning |\n|---|---|---|---|\n", section)
		}
		s.Doc = leadingValue.ReplaceAllString(variableInText.ReplaceAllString(s.Doc, "`$0`"), "$1`$2`$3")
		if s.hasFileForm() && l.index(s.Name+fileSuffix) < 0 {
			s.Doc += " Its file form is `" + s.Name + fileSuffix + "`."
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s |\n", s.Name, s.ShownDefault(), s.values(), s.Doc)
	}
	return strings.TrimPrefix(b.String(), "\n")
}

// Hidden reports whether the reference omits the setting.
func (s Setting) Hidden() bool { return s.Tag.Get("hidden") == "true" }

// ShownDefault returns the setting's default as Markdown.
func (s Setting) ShownDefault() string {
	switch {
	case s.defaultsToAuto():
		return "`auto`"
	case strings.Contains(s.Default, " "): // a description
		return s.Default
	case s.Default != "":
		return "`" + s.Default + "`"
	}
	return "–"
}

// values describes the values that the setting accepts.
func (s Setting) values() string {
	switch {
	case s.value.Kind() == reflect.Bool:
		return "`true`, `false`"
	case s.value.Kind() == reflect.Slice:
		return "list of " + s.Unit
	case s.acceptsAuto():
		return "`auto`, " + s.Unit
	case s.defaultsToAuto():
		return "`auto`, " + strings.TrimSpace(s.bounds()+" "+s.Unit)
	case len(s.oneof) > 0:
		return "`" + strings.Join(s.oneof, "`, `") + "`"
	}
	return cmp.Or(strings.TrimSpace(s.bounds()+" "+s.Unit), "text")
}
