package version

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestMetadataNamesAnUntaggedCommit(t *testing.T) {
	for recorded, want := range map[string]string{
		"":                                   "",
		"(devel)":                            "",
		"v1.2.0":                             "",
		"v1.2.0+dirty":                       "+dirty",
		"v0.0.0-20261130025322-abc1234def56": "+gabc1234",
		"v1.2.1-0.20261130025322-abc1234def56+dirty": "+gabc1234.dirty",
	} {
		if got := metadata(recorded); got != want {
			t.Errorf("metadata(%q) = %q, want %q", recorded, got, want)
		}
	}
}

// The clients are built from their own folders, so their manifests have a copy of the number.
func TestCopiesOfTheNumberAgree(t *testing.T) {
	want := strings.TrimSpace(number)
	for file, pattern := range map[string]string{
		"CHANGELOG.md":                         `\n## v(\S+)`,
		"clients/python/pyproject.toml":        `\nversion = "(.*)"`,
		"clients/typescript/package.json":      `"version": "(.*)"`,
		"clients/typescript/package-lock.json": `"version": "(.*)"`,
	} {
		text, err := os.ReadFile("../../" + file)
		if err != nil {
			t.Fatal(err)
		}
		if match := regexp.MustCompile(pattern).FindSubmatch(text); len(match) < 2 || string(match[1]) != want {
			t.Errorf("%s has %q, want the version %s", file, match, want)
		}
	}
}
