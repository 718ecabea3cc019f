package answers

import "testing"

func TestResumedCookieKeepsItsPath(t *testing.T) {
	for _, tt := range []struct{ cookie, path, added string }{
		{"a=1", "/login", "; Path=/"},
		{"path=/x; HttpOnly", "/api/chat/", "; Path=/api/chat"},
		{"a=1; Path=", "/a/b;Domain=test/c", "; Path=/a"},
		{"a=1;path=/", "/api/chat", ""},
	} {
		if got := withDefaultPath(tt.cookie, tt.path); got != tt.cookie+tt.added {
			t.Errorf("%+v: got %q", tt, got)
		}
	}
}
