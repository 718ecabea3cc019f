package settings

import (
	"maps"
	"slices"
)

// WarnUnused warns of variables that have no effect. unmet returns the condition under which a setting would take effect, or ""
// if it already does. A setting that equals its default is skipped, so that the output of Print loads without warnings.
func (l List) WarnUnused(vars map[string]string, unmet func(Setting) string, r *Report) {
	for _, name := range slices.Sorted(maps.Keys(vars)) {
		if i := l.index(name); i >= 0 && vars[name] != "" && unmet(l[i]) != "" && !l.isDefault(l[i]) {
			r.Warnf(name, "it has no effect unless %s", unmet(l[i]))
		}
	}
}

// isDefault reports whether s equals its default, or the setting that its default names.
func (l List) isDefault(s Setting) bool {
	source := l.index(s.Default)
	return s.Text() == s.Default || source >= 0 && s.value.Equal(l[source].value)
}
