package runner

import (
	"regexp"
	"slices"
	"strings"
)

// setting is a value in a file that may be an address. The files are in any language, so they are read as lines of words.
type setting struct {
	line          int
	section, name string
	value         string
	// forOneCommand marks a variable that a shell sets for one command, as in OPENAI_BASE_URL=http://localhost python eval.py.
	forOneCommand bool
	fallbackFor   string // the variable in whose absence the program uses this value, or ""
}

// The bounds of the search for a value's name.
const (
	maxNameDistance   = 160 // bytes
	maxParentDistance = 100 // lines
)

var (
	urlValue   = regexp.MustCompile("(?:http|ws)s?://[^\\s\"'`<>,;)}\\\\]+")
	identifier = regexp.MustCompile(`-*[A-Za-z][\w-]*`)
	// assignment matches a flag, an entry of a map or a name, with its operator and its value.
	assignment = regexp.MustCompile(`(--[\w-]+)([= ])["']?([^\s"'=-][^\s"'=]*)(?:["'\s]|$)|([\w-]+)(["']\][ \t]*=|["']?[ \t]*[=:])[ \t]*["']?([^\s"'=]+)`)
	// nextCommand matches what follows the value of a variable that is set for one command.
	nextCommand = regexp.MustCompile(`^["']?[ \t]+[\w./$\\]`)
)

// settings returns the file's URLs, and the other values that may stand for an address, except those in comments.
func (f programFile) settings() (found []setting) {
	lines := strings.Split(f.text, "\n")
	for i, line := range lines {
		if line = strings.TrimSpace(line); strings.HasPrefix(line, "#") || strings.HasPrefix(line, "//") {
			continue
		}
		if f.kind != commandLine {
			line, _, _ = strings.Cut(line, " # ")
		}
		for _, s := range slices.Concat(f.urlsIn(line, lines[max(i-1, 0):i]), f.expressionsIn(line)) {
			s.line, s.section = i+1, f.section
			if f.kind == settingsFile {
				s.section += " " + parentOf(lines[max(i-maxParentDistance, 0):i], lines[i])
			}
			found = append(found, s)
		}
	}
	return found
}

// urlsIn returns the URLs in a line. One that starts the line has its name in the previous line.
func (f programFile) urlsIn(line string, previous []string) (found []setting) {
	if !strings.Contains(line, "://") {
		return nil
	}
	start := 0
	for _, at := range urlValue.FindAllStringIndex(line, -1) {
		before := line[max(start, at[0]-maxNameDistance):at[0]]
		s := setting{name: nameIn(before), value: line[at[0]:at[1]]}
		switch {
		case s.name != "":
		case found != nil: // in a list
			s.name = found[len(found)-1].name
		case len(previous) > 0:
			s.name = nameIn(previous[0][max(len(previous[0])-maxNameDistance, 0):])
		}
		isAssignment := f.isCode() && strings.HasSuffix(strings.TrimRight(before, `"'`), s.name+"=")
		s.forOneCommand = isAssignment && nextCommand.MatchString(line[at[1]:])
		found, start = append(found, s), at[1]
	}
	return found
}

// nameIn returns the last flag or name of an address in a text, or else its last identifier. Code may put other words before a
// value, as in base_url: str = Field(default="https://...").
func nameIn(text string) string {
	names := identifier.FindAllString(text, -1)
	for _, name := range slices.Backward(names) {
		if name[0] == '-' || addressName.MatchString(spellOut(name)) {
			return name
		}
	}
	if names == nil {
		return ""
	}
	return names[len(names)-1]
}

// expressionsIn returns the assignments in a line whose value is a host without a scheme, or is computed.
func (f programFile) expressionsIn(line string) (found []setting) {
	lower := strings.ToLower(line)
	if !slices.ContainsFunc(addressWords, func(word string) bool { return strings.Contains(lower, word) }) { // far quicker than assignment
		return nil
	}
	isCode := f.isCode() && f.kind != commandLine
	for _, m := range assignment.FindAllStringSubmatch(line, -1) {
		name, operator, value := m[1]+m[4], m[2]+m[5], m[3]+m[6]
		isAddress := value == "localhost" || strings.ContainsAny(value, ".:$")
		if isCode && m[1] == "" { // code also has such names for what it reads from the environment
			isAddress = value[0] == '$' || strings.Contains(operator, "]")
		}
		if isAddress && !strings.Contains(value, "://") {
			found = append(found, setting{name: name, value: value})
		}
	}
	return found
}

// parentOf returns the name of the block that holds a line: the nearest line above with less indentation, or a [section].
func parentOf(above []string, line string) string {
	indentation := func(line string) int { return len(line) - len(strings.TrimLeft(line, " \t")) }
	for _, other := range slices.Backward(above) {
		text := strings.TrimSpace(other)
		if text != "" && text[0] != '#' && (indentation(other) < indentation(line) || other[0] == '[') {
			name, _, _ := strings.Cut(text, ":")
			return name[:min(len(name), maxNameDistance)]
		}
	}
	return ""
}
