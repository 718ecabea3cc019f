package settings

import (
	"cmp"
	"os"
	"reflect"
	"slices"
	"strings"
)

// Variables returns the values of environment variables in the form NAME=value, by name. The last of several values wins.
func Variables(environ []string) map[string]string {
	vars := make(map[string]string, len(environ))
	for _, variable := range environ {
		if name, value, ok := strings.Cut(variable, "="); ok {
			vars[name] = value
		}
	}
	return vars
}

// Read sets each setting to its variable, or to its default if the variable is empty, and reports the values that have the wrong
// form. It replaces each value in vars with its cleaned form.
func (l List) Read(vars map[string]string, r *Report) {
	for _, s := range l {
		if value, ok := vars[s.Name]; ok {
			vars[s.Name] = s.clean(value)
		}
		if s.defaultsToAuto() && strings.EqualFold(vars[s.Name], "auto") {
			delete(vars, s.Name)
		}
		text := cmp.Or(vars[s.Name], s.Tag.Get("envDefault"))
		if text == "" {
			continue
		}
		if value, rule, ok := s.parse(text); ok {
			s.value.Set(reflect.ValueOf(value).Convert(s.value.Type()))
		} else if s.defaultsToAuto() {
			r.Reject(s.Name, "auto or "+rule, text)
		} else {
			r.Reject(s.Name, rule, text)
		}
	}
}

// parse converts a cleaned value to the setting's kind. If it fails, rule says what the text must be.
func (s Setting) parse(text string) (value any, rule string, ok bool) {
	switch kind := s.value.Kind(); {
	case kind == reflect.String:
		return text, "", true
	case kind == reflect.Bool:
		b, ok := parseBool(text)
		return b, "true or false (or on, off, yes, no, 1, 0)", ok
	case kind == reflect.Slice:
		list := splitList(text) // an empty list of secrets would turn authentication off
		return list, "a list with an entry, or empty", len(list) > 0
	case kind == reflect.Float64:
		f, ok := parseFloat(text, s.Unit)
		return f, "a number" + s.numberHint(text), ok
	case !s.acceptsAuto():
		n, ok := parseWhole(text, s.Unit)
		return n, "a whole number" + s.numberHint(text), ok
	case strings.EqualFold(text, "auto"):
		return -1, "", true
	default:
		n, ok := parseWhole(text, s.Unit)
		return n, "auto or a whole number of at least 0" + s.numberHint(text), ok && n >= 0
	}
}

// numberHint is like the function numberHint, and also names the unit if text is a fraction of it.
func (s Setting) numberHint(text string) string {
	hint := numberHint(text, s.Unit)
	if n, ok := parseNumber(text, s.Unit); ok && hint == "" && s.Unit != "" && !n.IsInt() {
		return " (in " + s.Unit + ")"
	}
	return hint
}

// splitList splits a comma-separated list and drops empty entries.
func splitList(text string) (list []string) {
	for item := range strings.SplitSeq(text, ",") {
		if item = strings.TrimSpace(item); item != "" {
			list = append(list, item)
		}
	}
	return list
}

// clean removes what editors and environment files leave around a value, and respells a choice as its tag does.
func (s Setting) clean(value string) string {
	if s.Name == storePathVariable {
		return strings.TrimSuffix(value, "\r") // CheckStorePath finds a store whose name has it
	}
	if s.verbatim() || s.Unit == "path" && exists(value) {
		return value
	}
	trimmed := strings.TrimSpace(value)
	if trimmed == "" && (s.secret == "true" || s.value.Kind() == reflect.Slice) {
		// Only a line ending counts as empty here: a blank secret or allowlist must not turn its check off.
		return strings.TrimRight(value, "\r\n")
	}
	if inner, ok := unquote(trimmed); ok && !s.mayContainQuotes() {
		trimmed = strings.TrimSpace(inner)
	}
	if len(s.oneof) > 0 {
		return s.choice(trimmed)
	}
	return trimmed
}

// verbatim reports whether the setting says where data is stored. Such a value is never cleaned, because a node that
// has run with it would no longer find that data.
func (s Setting) verbatim() bool {
	return s.Name == storePathVariable || s.Name == "AQUIFER_VALKEY_HASHTAG" || strings.HasSuffix(s.Name, "_PREFIX")
}

// mayContainQuotes reports whether the setting is a secret or free text, where quotes may be part of the value.
func (s Setting) mayContainQuotes() bool {
	return s.secret == "true" || s.value.Kind() == reflect.String && s.Unit == "" && len(s.oneof) == 0
}

// choice returns the entry of the oneof tag that value stands for, or value if there is none.
func (s Setting) choice(value string) string {
	name := strings.ToLower(value)
	switch on, isBool := parseBool(name); {
	case slices.Contains(s.oneof, name):
	case isBool && on:
		name = "on"
	case isBool:
		name = "off"
	case name == "warning":
		name = "warn"
	}
	if slices.Contains(s.oneof, name) {
		return name
	}
	return value
}

// unquote removes a pair of quotes, which docker run --env-file passes on as part of the value.
func unquote(value string) (string, bool) {
	if n := len(value); n >= 2 && value[0] == value[n-1] && (value[0] == '"' || value[0] == '\'') {
		return value[1 : n-1], true
	}
	return value, false
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// WarnLiteral warns of the parts of cleaned values that are taken literally although they look unintended.
func (l List) WarnLiteral(vars map[string]string, r *Report) {
	for _, s := range l {
		value := vars[s.Name]
		warn := func(part, fix string) { r.Warnf(s.Name, "%s taken literally in %q; %s", part, s.redact(value), fix) }
		switch _, quoted := unquote(strings.TrimSpace(value)); {
		case s.verbatim() && strings.Contains(value, "\r"):
			warn("the carriage return is", "save the environment file with LF line endings")
		case s.verbatim() && strings.TrimSpace(value) != value:
			warn("the surrounding space is", "remove it")
		case s.verbatim() && strings.Contains(value, " #"):
			warn("the comment is", "put it on a line of its own")
		case quoted && (s.verbatim() || s.mayContainQuotes()):
			warn("the quotes are", "remove them")
		case s.Unit == "path" && strings.HasPrefix(value, "~"):
			warn("the leading ~ is", "write the full path of the home directory")
		}
	}
}
