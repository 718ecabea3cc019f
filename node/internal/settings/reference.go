package settings

import (
	"cmp"
	"fmt"
	"reflect"
	"strings"
)

// Reference returns the settings as Markdown tables, one for each section.
func (l List) Reference() string {
	var b strings.Builder
	for i, s := range l {
		if i == 0 || s.Section != l[i-1].Section {
			fmt.Fprintf(&b, "\n### %s\n\n| Variable | Default | Values | Meaning |\n|---|---|---|---|\n", s.Section)
		}
		shownDefault := "–"
		switch {
		case s.defaultsToAuto():
			shownDefault = "`auto`"
		case s.Default != "":
			shownDefault = "`" + s.Default + "`"
		}
		if s.hasFileForm() && l.index(s.Name+fileSuffix) < 0 {
			s.Doc += " Its file form is `" + s.Name + fileSuffix + "`."
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s |\n", s.Name, shownDefault, s.values(), s.Doc)
	}
	return strings.TrimPrefix(b.String(), "\n")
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
