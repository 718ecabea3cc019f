package settings_test

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node"
)

func TestServiceKeysOfARouteAreChecked(t *testing.T) {
	for routes, want := range map[string]string{
		`a: {url: "http://b", listen: 3000}`:                                                  "a host and a port",
		`a: {url: "http://b", trusted_proxies: none}`:                                         "without listen",
		`a: {url: "http://b", listen: ":1", trusted_proxies: [10.0.0.1, caddy]}`:              `got "caddy"`,
		`a: {url: "http://b", replay: true}`:                                                  "false on a route without listen",
		`a: {url: "http://b", listen: ":1", login_cookie: sid}`:                               "without replay",
		`a: {url: "http://b", listen: ":1", replay: true, login_cookie: "sid=1"}`:             "the name of one cookie",
		`a: {url: "http://b", listen: ":1", login_path: /me, login_field: id}`:                "without replay",
		`a: {url: "http://b", listen: ":1", replay: true, login_path: /me}`:                   "login_field",
		`a: {url: "http://b", listen: ":1", replay: true, login_field: id}`:                   "login_path",
		`a: {url: "http://b", listen: ":1", replay: true, login_path: me, login_field: id}`:   "starts with a slash",
		`a: {url: "http://b", listen: ":1", replay: true, login_path: /m, login_field: .id}`:  "user.id",
		`a: {url: "http://b", listen: ":1", user_header: Remote-User}`:                        "without anonymous",
		`a: {url: "http://b", listen: ":1", anonymous: true, user_header: cookie}`:            "without a credential",
		`a: {url: "unix:app.sock"}`:                                                           "an absolute path",
		`a: {urls: ["unix:/a", "unix:/b", "unix:///a"]}`:                                      "different URLs",
		`a: {url: "http://b", server_name: c}`:                                                "no https backend",
		`a: {url: "https://b", server_name: "c:443"}`:                                         "without a port",
		`a: {url: "https://b", ca_file: /dev/null}`:                                           "certificates in PEM",
		`a: {url: "http://b", api: rest}`:                                                     "auto or http",
		`a: {url: "http://b", anonymous: true}`:                                               "without listen",
		`a: {url: "http://b", listen: ":1", anonymous: true, api_key_env: KEY}`:               "have API keys",
		`a: {url: "http://b", api_key_env: KEY}, c: {pool: a, listen: ":1", anonymous: true}`: "have API keys",
		`a: {url: "http://b", listen: ":1"}, c: {url: "http://d", listen: ":1"}`:              "than that of routes.a",
		`a: {urls: ["http://localhost:3000"], listen: ":3000"}`:                               "the route's backends",
		`a: {url: "http://b", api: http, users: {"*": {tokens_per_day: 5}}}`:                  "only to model calls",
	} {
		problems := problemsOf(t, "KEY=a-secret-key", "CONFIG_PATH="+writeFile(t, "routes: {"+routes+"}"))
		if len(problems) != 1 || !strings.Contains(fmt.Sprint(problems), want) {
			t.Errorf("%s: got %v, want one problem with %q", routes, problems, want)
		}
	}
	got := configOfFile(t, `routes: {a: {url: "http://b:3000", listen: ":3000", anonymous: true, api: http}}`).Routes["a"]
	if want := (node.Route{URL: "http://b:3000", Listen: ":3000", Anonymous: true, PlainHTTP: true}); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestSpellingsOfTrustedProxies(t *testing.T) {
	for value, want := range map[string]string{
		`[10.0.0.0/8, "::1"]`: "10.0.0.0/8 ::1", `"10.0.0.1, 10.0.0.2"`: "10.0.0.1 10.0.0.2", `[]`: "none", `none`: "none",
	} {
		route := configOfFile(t, `routes: {a: {url: "http://b", listen: ":1", trusted_proxies: `+value+`}}`).Routes["a"]
		if route.TrustedProxies != want {
			t.Errorf("%s: got %q", value, route.TrustedProxies)
		}
	}
}
