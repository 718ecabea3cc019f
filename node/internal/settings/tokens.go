package settings

import (
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/aquifer-fleet/aquifer/node/internal/api/auth"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
)

// minTokenBytes is the length below which a token gets a warning.
const minTokenBytes = 16

// TokenSetting is a list of tokens in a variable, and in the file that the variable Name_FILE names.
type TokenSetting struct {
	Name    string
	Entries []string
	File    string // empty if there is none
	// Admin marks admin tokens. PerUser marks user tokens, whose entries have the form user=token.
	Admin, PerUser bool
}

// tokenEntry is one entry of a list of tokens.
type tokenEntry struct {
	text string
	// setting and position say where the entry is. Messages show them instead of the entry, any part of which may be a token.
	setting, position string
}

// ReadTokens returns the tokens of all lists. It reports invalid entries and unreadable files, and warns of short tokens.
func ReadTokens(r *Report, lists ...TokenSetting) *auth.Tokens {
	tokens, listedIn := new(auth.Tokens), make(map[string]string)
	for _, list := range lists {
		warned := false
		for _, e := range list.entries(r) {
			token, role, err := list.parse(e.text)
			switch earlier, repeated := tokens.Role(token); {
			case err != nil:
				r.AddError(e.setting, fmt.Errorf("%s %w", e.position, err))
				continue
			case repeated && earlier.User != "" && earlier != role:
				r.AddError(e.setting, fmt.Errorf("%s must not also be the token of another user", e.position))
			case repeated && earlier != role:
				r.AddError(e.setting, fmt.Errorf("%s must not also be in %s", e.position, listedIn[token]))
			case len(token) < minTokenBytes && !warned:
				r.Warnf(e.setting, "%s has fewer than %d characters and may be guessed", e.position, minTokenBytes)
				warned = true
			}
			tokens.Add(token, role)
			listedIn[token] = e.setting
		}
	}
	return tokens
}

// entries returns the entries of the variable, followed by those of the file.
func (s TokenSetting) entries(r *Report) (all []tokenEntry) {
	for i, text := range s.Entries {
		all = append(all, tokenEntry{text: text, setting: s.Name, position: fmt.Sprintf("token %d", i+1)})
	}
	if s.File == "" {
		return all
	}
	inFile, err := readTokenFile(s.Name+"_FILE", s.File)
	r.AddError(s.Name+"_FILE", err)
	return append(all, inFile...)
}

// parse returns the token and the role of an entry. The error completes a sentence whose subject is the entry.
func (s TokenSetting) parse(entry string) (token string, role auth.Role, err error) {
	if strings.HasPrefix(entry, s.Name+"=") {
		return "", role, errors.New("must not start with the name of the setting")
	}
	token, role.Access = entry, mux.API
	if s.Admin {
		role.Access = mux.Admin
	}
	if s.PerUser {
		user, rest, _ := strings.Cut(entry, "=")
		role.User = strings.TrimSpace(user)
		token, _ = unquote(strings.TrimSpace(rest))
		if role.User == "" || token == "" || token[0] == '=' { // a token in base64 without a user ends in = or ==
			return "", role, errors.New("must have the form user=token")
		}
		if strings.ContainsAny(role.User, ` "`) || strings.Contains(token, `"`) { // such as a line of a shell script or of YAML
			return "", role, errors.New("must have the form user=token, without spaces or quotes in either")
		}
		if !utf8.ValidString(role.User) || strings.ContainsFunc(role.User, unicode.IsControl) {
			return "", role, errors.New("must have a user of UTF-8 text, without control characters")
		}
	}
	if token == "" || strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return "", role, errors.New("must consist of visible ASCII characters, without spaces")
	}
	return token, role, nil
}
