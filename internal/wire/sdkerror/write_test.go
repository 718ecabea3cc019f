package sdkerror

import (
	"net/http/httptest"
	"strings"
	"testing"
)

func TestOnlyANavigationGetsAPage(t *testing.T) {
	const browser = "text/html,application/xhtml+xml,*/*"
	for _, c := range []struct {
		method, mode, accept string
		status               int
		want                 string
	}{
		{"GET", "", "*/*", 502, "aquifer_error"},
		{"GET", "cors", browser, 502, "aquifer_error"},
		{"GET", "", browser, 502, "not available"},
		{"GET", "navigate", "", 429, "busy"},
		{"GET", "navigate", "", 400, "<p>&lt;script&gt;</p>"},
		{"POST", "navigate", "", 504, "may have processed"},
	} {
		w, r := httptest.NewRecorder(), httptest.NewRequest(c.method, "/", nil)
		r.Header.Set("Sec-Fetch-Mode", c.mode)
		r.Header.Set("Accept", c.accept)
		Write(w, r, c.status, Detail{Message: "<script>", MaybeExecuted: true})
		if w.Code != c.status || !strings.Contains(w.Body.String(), c.want) {
			t.Errorf("%+v: got %d %s", c, w.Code, w.Body)
		}
	}
}
