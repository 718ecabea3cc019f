package settings_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/internal/settings"
)

func TestTokenFileIsReadAsPeopleSaveIt(t *testing.T) {
	var utf16 strings.Builder
	for _, c := range "ada=one\r\nbob=dHdv==\r\n" {
		utf16.WriteString(string(c) + "\x00")
	}
	for _, text := range []string{
		"ada=one\nbob=dHdv==", "ada=one\r\nbob=dHdv==\r\n", "\ufeffada=one\n\nbob=dHdv==\n\n", "ada=one,bob=dHdv==\n", "ada=one\rbob=dHdv==",
		"# users, by name\n ada = one # laptop\nbob=\"dHdv==\",\n", "\xff\xfe" + utf16.String(),
	} {
		path := filepath.Join(t.TempDir(), "tokens")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		var r settings.Report
		tokens := settings.ReadTokens(&r, settings.TokenSetting{Name: "USERS", File: path, PerUser: true})
		ada, _ := tokens.Role("one")
		bob, _ := tokens.Role("dHdv==")
		if r.Problems != nil || tokens.Len() != 2 || ada.User != "ada" || bob.User != "bob" {
			t.Errorf("%q: got %d tokens, for %+v and %+v; problems: %v", text, tokens.Len(), ada, bob, r.Problems)
		}
	}
}

func TestInvalidUserTokenIsReportedWithoutItsValue(t *testing.T) {
	const form = "token 1 must have the form user=token"
	for entries, want := range map[string]string{
		"secret": form, "secret=": form, "secret==": form, "=secret": form,
		"ada=secret two":        "token 1 must consist of visible ASCII",
		"a\x00da=secret":        "token 1 must have a user of UTF-8 text",
		"ada=secret,bob=secret": "token 2 must not also be the token of another user",
		"export ada=secret":     form, "- ada=secret": form, `"ada=secret`: form, `"ada"="secret"`: form,
		"USERS=ada=secret": "token 1 must not start with the name of the setting",
		"ada=api-secret":   "token 1 must not also be in API",
	} {
		var r settings.Report
		settings.ReadTokens(&r, settings.TokenSetting{Name: "API", Entries: []string{"api-secret"}},
			settings.TokenSetting{Name: "USERS", Entries: strings.Split(entries, ","), PerUser: true})
		if got := fmt.Sprint(r); len(r.Problems) != 1 || !strings.Contains(got, want) || strings.Contains(got, "secret") {
			t.Errorf("%q: got %s, want %s", entries, got, want)
		}
	}
}
