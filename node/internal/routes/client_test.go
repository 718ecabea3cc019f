package routes

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

func TestClientOfARequest(t *testing.T) {
	const fetch = "Sec-Fetch-Mode=cors Accept-Language=* Connection=keep-alive"
	type traits struct {
		timeout          time.Duration
		retry, keepAlive bool
	}
	for headers, want := range map[string]traits{
		"X-Stainless-Timeout=9 X-Stainless-Read-Timeout=1.5": {timeout: 1500 * time.Millisecond},
		"X-Stainless-Timeout=NOT_GIVEN":                      {},
		"X-Server-Timeout=1e30":                              {timeout: 24 * time.Hour},
		"X-Stainless-Retry-Count=0":                          {},
		"X-Stainless-Retry-Count=1":                          {retry: true},
		"User-Agent=PyGithub/Python":                         {timeout: pyGithubTimeout},
		fetch:                                                {keepAlive: true},
		fetch + " Via=proxy X-Stainless-Timeout=600":         {timeout: fetchTimeout},
	} {
		r := httptest.NewRequest(http.MethodPost, "/via/r", http.NoBody)
		for field := range strings.FieldsSeq(headers) {
			name, value, _ := strings.Cut(field, "=")
			r.Header.Set(name, value)
		}
		c := ClientOf(httptest.NewRecorder(), r)
		if got := (traits{c.Timeout, c.Retry, c.KeepAlive != nil}); got != want {
			t.Errorf("%s: got %+v, want %+v", headers, got, want)
		}
	}
}
