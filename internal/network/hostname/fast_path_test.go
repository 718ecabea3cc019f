package hostname

import "testing"

// FuzzFastPath checks that the slow path leaves unchanged every host that the fast path accepts.
func FuzzFastPath(f *testing.F) {
	for _, s := range []string{"api.example", "api.example:8443", "127.0.0.1:80", "256.1.1.1", "1.2.3", "a..b", ".a", "a.0x1", "a:0", "a:99999", "a.b1", "0.0.0.0"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		if isCanonical(s) && canonicalize(s) != s {
			t.Fatalf("%q is taken for usual, but is %q", s, canonicalize(s))
		}
	})
}
