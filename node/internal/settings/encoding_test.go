package settings_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/internal/settings"
)

func TestValueThatIsNotUTF8IsRejectedWithItsFileAndLine(t *testing.T) {
	expect := func(r settings.Report, path, line string) {
		t.Helper()
		want := path + ": line " + line + " has bytes that are not UTF-8; save the file as UTF-8"
		if len(r.Problems) != 1 || !strings.Contains(fmt.Sprint(r.Problems[0].Err), want) {
			t.Errorf("got %v, want %q", r.Problems, want)
		}
	}
	read := func(path string) (r settings.Report) {
		new(settings.File).Read(path, &r)
		return r
	}
	for _, text := range []string{
		"# caf\xe9\npools:\n  caf\xe9: {rps: 1}\n",
		"routes:\n  a:\n    url: \"http://a/ #caf\xe9\"\n",
		"defaults: # caf\xe9\n  rps: 1\n\xa0 max_concurrent: [\n",
	} {
		path := writeFile(t, text)
		expect(read(path), path, "3")
	}

	key := writeFile(t, "\xa0secret\n")
	report := read(writeFile(t, "routes:\n  a:\n    backends:\n      - {url: 'http://a', api_key_file: '"+key+"'}\n"))
	report.Problems = report.Problems[:min(len(report.Problems), 1)]
	expect(report, key, "1")

	var r settings.Report
	tokens := writeFile(t, "ada=one # caf\xe9\njos\xe9=two\n")
	settings.ReadTokens(&r, settings.TokenSetting{Name: "USERS", File: tokens, PerUser: true})
	expect(r, tokens, "2")
}
