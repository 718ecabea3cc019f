package main

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestWaitPrintsWholeResults(t *testing.T) {
	body := strings.Repeat("é", 100_000)
	target := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, body) }))
	defer target.Close()
	node := serve(t, "AQUIFER_RESULT_MAX_BYTES=65536") // by default the node cuts no result
	line := func(key string) string {
		return fmt.Sprintf(`{"user_id":"u","idempotent_key":%q,"method":"GET","url":%q}`, key, target.URL)
	}
	for _, args := range [][]string{{"--file", "-"}, {"-", "--json"}} { // the second finds the job finished
		got := invoke(line("whole"), append([]string{"job", "submit", "--wait", "--server", node.url}, args...)...)
		whole := strings.Contains(got.stdout, `"body":"`+body+`"`) && !strings.Contains(got.stdout, `"body_truncated":true`)
		if got.code != exitDone || !whole || !strings.Contains(got.stdout, `"response_status":200`) {
			t.Errorf("%v: got exit code %d, %d bytes and %q", args, got.code, len(got.stdout), got.stderr)
		}
	}

	invoke(line("cut"), "job", "submit", "-", "--wait", "--server", node.url) // prints no body, so the node keeps only the start
	got := invoke(line("cut"), "job", "submit", "--file", "-", "--wait", "--server", node.url)
	if !strings.Contains(got.stdout, `"body_truncated":true`) || !strings.Contains(got.stderr, "is truncated") {
		t.Errorf("a body that is gone: got %d bytes and %q", len(got.stdout), got.stderr)
	}
}
