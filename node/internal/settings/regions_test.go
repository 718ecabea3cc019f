package settings_test

import (
	"strings"
	"testing"
)

func fleetEnv() []string {
	return []string{trustsPrivate, "AQUIFER_REGION=ord", "AQUIFER_REGIONS=ord=http://ord.test,ams=http://ams.test"}
}

func TestRegionsAreReadAndPrinted(t *testing.T) {
	for entry, want := range map[string]string{
		`{regions: all, spill_after: 2s}`:    `{regions: [all], spill_after: 2s}`,
		`{regions: [fra, ams], models: [m]}`: `{regions: [fra, ams], models: {"m": "m"}}`,
		`{Regions: "fra, ams"}`:              `{regions: [fra, ams]}`,
	} {
		c, err := configWithKeyFile(t, `{max_concurrent: 4, backends: ["http://a.test", `+entry+`]}`, "", fleetEnv()...)
		if err != nil {
			t.Fatalf("%s: %v", entry, err)
		}
		var printed strings.Builder
		if err := c.Print(&printed); err != nil || !strings.Contains(printed.String(), "max_concurrent: 4}, "+want+"]") {
			t.Errorf("%s: got %v and\n%s", entry, err, &printed)
		}
	}
}

func TestBrokenRegions(t *testing.T) {
	const example = `backends: [{url: "https://api.example.com"}, {regions: all, spill_after: 2s}]`
	for _, tt := range []struct{ route, name, message string }{
		{`backends: [{regions: []}]`, ".backends[0].regions", "all, or a list of region names"},
		{`backends: [{regions: [AMS]}]`, ".backends[0].regions", "in lower case"},
		{`backends: [{regions: [all, ams]}]`, ".backends[0].regions", "all, or a list of region names"},
		{`backends: [{regions: {ams: 1}}]`, ".backends[0].regions", "all, or a list of region names"},
		{`backends: [{regions: all, url: "http://a.test"}]`, ".backends[0]", "takes only spill_after and models"},
		{`backends: [{regions: all, max_concurrent: 4}]`, ".backends[0]", "takes only spill_after and models"},
		{`backends: [{regions: all, spill_after: 2s}]`, ".backends", "at least one backend must have no spill_after"},
		{`backends: [{url: "http://a.test", name: "region:ams"}]`, ".backends[0].name", "does not start with region:"},
		{`{url: "http://a.test", backends: [{regions: all}]}`, "", example},
		{`{url: "http://a.test", regions: all}`, ".regions", example},
	} {
		_, err := configWithKeyFile(t, tt.route, "", fleetEnv()...)
		if err == nil || !strings.Contains(err.Error(), "routes.llm"+tt.name+" in ") || !strings.Contains(err.Error(), tt.message) {
			t.Errorf("%s: got %v", tt.route, err)
		}
	}
}

func TestLoneRegionAcceptsAllRegionsBesideItsOwnBackend(t *testing.T) {
	for backends, valid := range map[string]bool{
		`{url: "http://a.test"}, {regions: all, spill_after: 2s}`: true,
		`{url: "http://a.test"}, {regions: all}`:                  true,
		`{url: "http://a.test"}, {regions: [ams]}`:                false,
		`{url: "http://a.test", spill_after: 2s}, {regions: all}`: false,
		`{regions: all}`: false,
	} {
		_, err := configWithKeyFile(t, "backends: ["+backends+"]", "")
		if valid != (err == nil) || !valid && !strings.Contains(err.Error(), "set AQUIFER_REGION") {
			t.Errorf("%s: got %v", backends, err)
		}
	}
}
