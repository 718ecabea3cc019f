package sitesession

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
)

func TestUserIsTheExactTextOfTheField(t *testing.T) {
	check := func(body, want string, wantErr error) {
		t.Helper()
		got, err := readUser(&http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(body))}, "user.id")
		if got != want || !errors.Is(err, wantErr) {
			t.Errorf("%.60s: got %q, %v; want %q, %v", body, got, err, want, wantErr)
		}
	}
	page := func(id string) string { return "\ufeff" + `{"id": 1, "user": {"ID": 2, "id": ` + id + " }}\n" }
	for _, id := range []string{`9007199254740992`, `9007199254740993`, `"Ada"`, `"ada "`, `"true"`, `10`} {
		check(page(id), id, nil)
	}
	for _, id := range []string{`null`, `false`, `0`, `0.0`, `""`, `"0"`, `{ }`, `[]`} {
		check(page(id), "", ErrNoLogin)
	}
	for _, body := range []string{``, `null`, `{}`, `{"user": false}`, `{"user": "ada"}`, `{"user": {"ID": 2}}`} {
		check(body, "", ErrNoLogin)
	}
	for _, body := range []string{page(`true`), page(`{"a": 1}`), page(`[1]`), "<html>", page("1") + strings.Repeat(" ", maxLoginBytes)} {
		check(body, "", ErrLoginPage)
	}
}
