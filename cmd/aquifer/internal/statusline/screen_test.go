package statusline

import (
	"strings"
	"testing"
)

func TestTheLineIsDrawnOnlyWhereItCoversNothing(t *testing.T) {
	const nowhere, here, below = "nowhere", "on the cursor's row", "below the cursor"
	for output, want := range map[string]string{
		"":                                 here,
		"text\r\n\x1b[0m":                  here,
		"\x1b]0;title\a":                   here,
		"\x1b[?1049h\x1b[5;5Hx\x1b[?1049l": here,
		"\r 50%":                           below,
		"é\r":                              below,
		"\x1b[H\x1b[2Jtext":                below,
		"a\r\nb\x1b[A\r\n":                 below,
		"a\r\nb\x1b[A":                     nowhere,
		"\x1b[3;1H":                        nowhere,
		"\x1b[?1049h":                      nowhere,
		"\x1b[1;5r\x1b[2J":                 nowhere,
		"\x1b7":                            nowhere,
		"\x1b[3":                           nowhere,
		"\x1b]0;title":                     nowhere,
		"\xc3":                             nowhere,
		"0123456789":                       nowhere,
	} {
		s := screen{rows: 24, columns: 10}
		for _, b := range []byte(output) {
			s.write([]byte{b})
		}
		draw, _ := s.overlay("a long status")
		got := nowhere
		if strings.Contains(draw, "\x1bD") {
			got = below
		} else if draw != "" {
			got = here
		}
		if got != want || strings.Contains(draw, "a long sta") {
			t.Errorf("after %q: %s with %q, want %s", output, got, draw, want)
		}
	}
}
