package livejobs

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

func TestTextContinuesOnlyTheSameResponse(t *testing.T) {
	type response struct{ attempt, body string } // a body that ends with "!" breaks there
	for name, c := range map[string]struct {
		responses []response
		want      []string
	}{
		"a character at the buffer's end": {[]response{{"1", "abc🌍d"}}, []string{"1 0 abc", "1 3 🌍", "1 7 d"}},
		"bytes that are not UTF-8":        {[]response{{"1", "a\xffb\xf0\x9f"}}, []string{"1 0 a?b", "1 3 ??"}},
		"an empty body":                   {[]response{{"1", ""}, {"1", ""}}, []string{"1 0 "}},
		"a break within a character":      {[]response{{"1", "a\xc3!"}, {"1", "aü"}}, []string{"1 0 a", "1 1 ü"}},
		"a new attempt":                   {[]response{{"1", "ab!"}, {"2", "abc"}}, []string{"1 0 ab", "2 0 abc"}},
		"another run with the same number": {
			[]response{{"1", "ab!"}, {"1", "xyz"}, {"1", "xyz"}}, []string{"1 0 ab", "1 0 xyz"},
		},
		"a shorter run with the same number": {
			[]response{{"1", "ab!"}, {"1", "a"}, {"1", "a"}}, []string{"1 0 ab", "1 0 a"},
		},
	} {
		var got []string
		f := &follower{Reader: &Reader{textBytes: 4}, send: func(u protocol.JobUpdate) {
			got = append(got, fmt.Sprint(u.Attempt, u.Offset, " ", u.Text))
		}}
		for _, r := range c.responses {
			text, breaks := strings.CutSuffix(r.body, "!")
			var body io.Reader = strings.NewReader(text)
			if breaks {
				body = io.MultiReader(body, iotest.ErrReader(errors.New("reset")))
			}
			f.sendResponse(&http.Response{Header: http.Header{"X-Aqueduct-Attempt": {r.attempt}}, Body: io.NopCloser(body)})
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
