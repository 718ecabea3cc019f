package mcpwire

import (
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
)

func TestRequestState(t *testing.T) {
	for body, want := range map[string]string{
		`{"params": {"requestState": "a\/b"}}`:             "a/b",
		`{"params": {"arguments": {"requestState": "a"}}}`: "",
		`{"params": {"requestState": 1}}`:                  "",
		`{"params": {"requestState": "a"`:                  "",
	} {
		if got := RequestState([]byte(body)); got != want {
			t.Errorf("%s: got %q, want %q", body, got, want)
		}
	}
}

func TestWatchRequestState(t *testing.T) {
	for body, want := range map[string][]string{
		`{"result": {"requestState" : "{\"step\": 2}"}}`:                 {`{"step": 2}`},
		"data: {\"progress\":1}\n\ndata: {\"requestState\":\"a\"}\n\n":   {"a"},
		`{"text": "{\"requestState\": \"a\"}"}`:                          nil,
		`{"a": {"requestState": null}, "b": ["requestState"], "c": "d"}`: nil,
		`[{"requestState": "a"}, {"requestState": "b"}]`:                 {"a", "b"},
	} {
		for _, reader := range []io.Reader{strings.NewReader(body), iotest.OneByteReader(strings.NewReader(body))} {
			var got []string
			resp := &http.Response{Body: io.NopCloser(reader)}
			WatchRequestState(resp, func(state string) { got = append(got, state) })
			if read, _ := io.ReadAll(resp.Body); string(read) != body || !slices.Equal(got, want) {
				t.Errorf("%s: read %q, and found %q", body, read, got)
			}
		}
	}
}

func TestStateScannerKeepsLittleOfAnEndlessState(t *testing.T) {
	s := stateScanner{found: func(state string) { t.Errorf("found %.20q", state) }}
	_, _ = s.Write([]byte(`{"requestState": "`))
	for range 4 {
		_, _ = s.Write([]byte(strings.Repeat("a", maxStateBytes/2)))
	}
	if len(s.pending) > len(stateName) {
		t.Errorf("the scanner keeps %d bytes", len(s.pending))
	}
}
