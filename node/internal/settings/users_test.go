package settings_test

import (
	"strings"
	"testing"
)

func TestUserInheritsTheLimitsThatItDoesNotSet(t *testing.T) {
	c, err := configWithKeyFile(t, `{backends: [{url: "http://a.test", api_key_env: A}], isolateUsers: yes, users: {`+
		`"*": {maxConcurrent: 3, tokens_per_day: 2_000_000}, nightly: {tpm: "50000"}, 42: {tokens_per_day: 0}}}`, "")
	if err != nil {
		t.Fatal(err)
	}
	var printed strings.Builder
	if err := c.Print(&printed); err != nil {
		t.Fatal(err)
	}
	const want = `isolate_users: true, users: {"*": {max_concurrent: 3, tpm: 0, tokens_per_day: 2000000}, ` +
		`"42": {max_concurrent: 3, tpm: 0, tokens_per_day: 0}, "nightly": {max_concurrent: 3, tpm: 50000, tokens_per_day: 2000000}}`
	if _, routes, _ := strings.Cut(printed.String(), "# Routes\n"); !strings.Contains(routes, want) {
		t.Errorf("got %s", routes)
	}
}

func TestBrokenRouteKeys(t *testing.T) {
	for _, tt := range []struct{ keys, name, message string }{
		{`isolate_users: maybe`, "isolate_users", `true or false, got "maybe"`},
		{`api_key_env: UNSET`, "api_key_env", `got "UNSET"`},
		{`api_key_header: X-Key`, "api_key_header", "requires api_key_env"},
		{`users: [ada]`, "users", "an entry for each user"},
		{`users: {tpm: 5}`, "users.tpm", "a block of max_concurrent, tpm, tokens_per_day"},
		{`users: {"": {tpm: 5}}`, "users.", "a user ID"},
		{`users: {ada: {rpm: 5}}`, "users.ada.rpm", "one of max_concurrent, tpm, tokens_per_day"},
		{`users: {ada: {max_concurrent: auto}}`, "users.ada.max_concurrent", `65536, got "auto"`},
		{`users: {ada: {max_concurrent: 0.5}}`, "users.ada.max_concurrent", `got "0.5"`},
		{`users: {ada: {tpm: .nan}}`, "users.ada.tpm", "0 for no limit"},
		{`users: {ada: {tokens_per_day: -1}}`, "users.ada.tokens_per_day", `got "-1"`},
	} {
		_, err := configWithKeyFile(t, `{url: "http://a.test", `+tt.keys+"}", "")
		if err == nil {
			t.Errorf("%s is accepted", tt.keys)
			continue
		}
		text := err.Error()
		if !strings.Contains(text, "routes.llm."+tt.name+" in ") || !strings.Contains(text, tt.message) || strings.Count(text, "\n") != 1 {
			t.Errorf("%s: %s", tt.keys, text)
		}
	}
}
