package display_test

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/display"
)

func TestShellReadsAWordAsItIs(t *testing.T) {
	for _, word := range []string{
		"shop.test:8443", "", "shop;id;.test", "$(id)", "`id`", "a b", "it's", `a\'; id; \'`, "[::1]:80", "*", "~", "=ls", "Größe",
	} {
		got, err := exec.CommandContext(t.Context(), "sh", "-c", "printf '<%s>' "+display.ShellWord(word)).Output()
		if err != nil || string(got) != "<"+word+">" {
			t.Errorf("sh read %s as %s: %v", display.ShellWord(word), got, err)
		}
	}
	for word, want := range map[string]string{"pool@gpu": "pool@gpu", "a\n\x1b[2J": `'a\n\x1b[2J'`} {
		if got := display.ShellWord(word); got != want {
			t.Errorf("%q became %s, want %s", word, got, want)
		}
	}
}

func TestURLShowsNoPartOfAPassword(t *testing.T) {
	for _, separator := range []string{"", "/", "#", "?", "@", "%", ":", "://", "=", ",", " ", "\n"} {
		for _, start := range []string{"redis://", "redis://:", "http://ada:", "ada:", "node-1=http://ada:"} {
			text := start + "kT4" + separator + "Zq9w@host:1/0"
			for _, got := range []string{display.URL(text), display.Value(text)} {
				if strings.Contains(got, "kT4") || strings.Contains(got, "Zq9w") {
					t.Errorf("%q is shown as %q", text, got)
				}
			}
		}
	}
}

func TestValueKeepsOtherTexts(t *testing.T) {
	for _, text := range []string{"ada@example.com", "pool@gpu", "what?", "http://host/x?a=b"} {
		if got := display.Value(text); got != text {
			t.Errorf("%q is shown as %q", text, got)
		}
	}
}
