// Package display makes text safe to show in an error, a log line, a terminal or a suggested command.
package display

import (
	"regexp"
	"strconv"
	"strings"
	"unicode"
)

// Redacted is the placeholder that replaces a secret.
const Redacted = "[redacted]"

// Text escapes the characters that are not printable, so that a terminal does not act on them.
func Text(s string) string {
	var b strings.Builder
	for _, r := range s { // bytes that are not UTF-8 become U+FFFD
		if unicode.IsPrint(r) {
			b.WriteRune(r)
			continue
		}
		b.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
	}
	return b.String()
}

// Lines is Text for a text of several lines.
func Lines(text string) string {
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		lines[i] = Text(line)
	}
	return strings.Join(lines, "\n")
}

var (
	plainWord = regexp.MustCompile(`^[\w./:@+,-]+$`)
	// A backslash stays outside the quotes too, because fish reads it as an escape inside them.
	shellEscapes = strings.NewReplacer(`'`, `'\''`, `\`, `'\\'`)
)

// ShellWord returns s as one word of a command for sh, bash, zsh or fish. It also escapes what Text does.
func ShellWord(s string) string {
	if plainWord.MatchString(s) {
		return s
	}
	return "'" + Text(shellEscapes.Replace(s)) + "'"
}

// scheme matches the start of a URL, which may follow a name as in a list of members.
var scheme = regexp.MustCompile(`^([\w.-]+=)?[A-Za-z][A-Za-z0-9+]*://`)

// URL redacts the parts of a URL that may be secret: everything between the scheme and the last @, the parameter
// values, and the fragment. It does not parse the text, because a password with a / or a # ends the host early.
func URL(text string) string {
	before, shown := "", text
	if at := strings.LastIndexByte(text, '@'); at >= 0 {
		before = scheme.FindString(text) + Redacted
		if strings.ContainsAny(text[:at], "?#") {
			return before // the @ may be part of a password or of a parameter
		}
		shown = text[at:]
	}
	at := strings.IndexAny(shown, "?#")
	if at < 0 {
		return before + shown
	}
	shown, rest := shown[:at+1], shown[at+1:]
	if strings.HasSuffix(shown, "#") {
		return before + shown + Redacted
	}
	parameters := strings.Split(rest, "&")
	for i, p := range parameters {
		name, _, named := strings.Cut(p, "=")
		if parameters[i] = Redacted; named {
			parameters[i] = name + "=" + Redacted
		}
	}
	return before + shown + strings.Join(parameters, "&")
}

// Value is URL for a text that need not be one, such as a setting's value. It changes only a text that may hold a
// URL's password.
func Value(text string) string {
	if before, _, ok := strings.CutLast(text, "@"); ok && strings.Contains(before, ":") {
		return URL(text)
	}
	return text
}
