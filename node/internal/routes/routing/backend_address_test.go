package routing

import (
	"regexp"
	"testing"
)

func TestOpaqueNameShowsNoAddress(t *testing.T) {
	route := New("site", Config{Backends: []Backend{
		{URL: "http://a:80"}, {URL: "http://a:8000"}, {URL: "unix:///run/a.sock"}, {URL: "dns+http://b"}, {URL: "dns+http://c", Name: "blue"},
	}}, 0)
	for member, want := range map[string]string{
		"http://a:8000": "backend-2", "unix:///run/a.sock": "backend-3", "http://b@10.0.0.1": `backend-4-\w{4}`, "blue": "blue",
		"blue@fd00::1": `blue-\w{4}`, "http://removed": "backend", "region:ams": "region:ams",
	} {
		if got := route.opaqueName(member); !regexp.MustCompile("^" + want + "$").MatchString(got) {
			t.Errorf("%s: got %q, want %s", member, got, want)
		}
	}
}
