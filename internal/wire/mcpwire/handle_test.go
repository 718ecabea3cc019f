package mcpwire

import (
	"bytes"
	"compress/gzip"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
)

func TestHandle(t *testing.T) {
	for body, want := range map[string]string{
		`{"params": {"requestState": "a\/b"}}`:                  "a/b",
		`{"params": {"arguments": {"requestState": "a"}}}`:      "",
		`{"method": "tasks/cancel", "params": {"taskId": "a"}}`: "a",
		`{"method": "tools/call", "params": {"taskId": "a"}}`:   "",
		`{"params": {"requestState": 1}}`:                       "",
		`{"params": {"requestState": "a"`:                       "",
	} {
		if got := Handle([]byte(body)); got != want {
			t.Errorf("%s: got %q, want %q", body, got, want)
		}
	}
}

func TestWatchHandles(t *testing.T) {
	for body, want := range map[string][]string{
		`{"result": {"requestState" : "{\"step\": 2}"}}`:                 {`{"step": 2}`},
		"data: {\"progress\":1}\n\ndata: {\"requestState\":\"a\"}\n\n":   {"a"},
		`{"text": "{\"requestState\": \"a\"}"}`:                          nil,
		`{"a": {"requestState": null}, "b": ["requestState"], "c": "d"}`: nil,
		`[{"taskId": "a"}, {"taskId": "b"}]`:                             {"a"},
		`[{"requestState": "a"}, {"requestState": "b"}]`:                 {"a", "b"},
	} {
		for _, reader := range []io.Reader{strings.NewReader(body), iotest.OneByteReader(strings.NewReader(body))} {
			var got []string
			resp := &http.Response{Body: io.NopCloser(reader)}
			WatchHandles(resp, func(state string) { got = append(got, state) })
			if read, _ := io.ReadAll(resp.Body); string(read) != body || !slices.Equal(got, want) {
				t.Errorf("%s: read %q, and found %q", body, read, got)
			}
		}
	}
}

func TestStateScannerKeepsLittleOfAnEndlessState(t *testing.T) {
	s := memberScanner{name: stateName, found: func(state string) { t.Errorf("found %.20q", state) }}
	_, _ = s.Write([]byte(`{"requestState": "`))
	for range 4 {
		_, _ = s.Write([]byte(strings.Repeat("a", maxHandleBytes/2)))
	}
	if len(s.pending) > len(stateName) {
		t.Errorf("the scanner keeps %d bytes", len(s.pending))
	}
}

func TestRejectsHandleLeavesTheBodyWhole(t *testing.T) {
	const rejection = `{"jsonrpc": "2.0", "id": 1, "error": {"code": -32602, "message": "Task not found"}}`
	var zipped bytes.Buffer
	w := gzip.NewWriter(&zipped)
	_, _ = io.WriteString(w, rejection)
	_ = w.Close()
	stream := http.Header{"Content-Type": {"text/event-stream"}}
	for _, c := range []struct {
		header http.Header
		body   string
		want   bool
	}{
		{nil, rejection, true},
		{http.Header{"Content-Encoding": {"gzip"}}, zipped.String(), true},
		{stream, "id: 1\ndata: \n\ndata: " + rejection + "\n\n", true},
		{stream, "data: {}\n\ndata: " + rejection + "\n\n", false}, // the tool has run
		{stream, ": ping\n\ndata: " + rejection + "\n\n", false},
		{nil, `{"error": {"code": -32603}}`, false},
		{nil, `{"result": ` + rejection + `}`, false},
		{nil, `{"result": "` + strings.Repeat("a", 2*maxRejectionBytes) + `"}`, false},
	} {
		for _, reader := range []io.Reader{strings.NewReader(c.body), iotest.OneByteReader(strings.NewReader(c.body))} {
			resp := &http.Response{StatusCode: http.StatusOK, Header: c.header, Body: io.NopCloser(reader)}
			got := RejectsHandle(resp)
			if read, err := io.ReadAll(resp.Body); got != c.want || string(read) != c.body || err != nil {
				t.Errorf("%.80q: got %v, and read %.80q, %v", c.body, got, read, err)
			}
		}
	}
}
