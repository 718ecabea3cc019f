package stickycookie

import (
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

func TestCookieIsAsSecureAndLastingAsTheApplications(t *testing.T) {
	now := time.Unix(1_000_000, 0)
	for _, c := range []struct {
		theirs        []string
		earlier, want string
	}{
		{[]string{"id=1"}, "", "aquifer_shop=00ab; Path=/; HttpOnly"},
		{[]string{`id={"a":1}; Path=/app`}, "00ab", "aquifer_shop=00ab; Path=/; HttpOnly"},
		{[]string{"id=1; Max-Age=3600; Secure; SameSite=None"}, "", "aquifer_shop=00ab.1003600; Path=/; Max-Age=3600; HttpOnly; Secure; SameSite=None"},
		{[]string{"id=1; Expires=Mon, 12 Jan 1970 14:46:40 GMT; Domain=shop.example"}, "",
			"aquifer_shop=00ab.1003600; Path=/; Domain=shop.example; Max-Age=3600; HttpOnly"},
		{[]string{"flash=1; Max-Age=5"}, "ffff.2000000", "aquifer_shop=00ab.2000000; Path=/; Max-Age=1000000; HttpOnly"},
		{[]string{"flash=1; Max-Age=5", "id=1"}, "", "aquifer_shop=00ab.1086400; Path=/; Max-Age=86400; HttpOnly"},
		{[]string{"flash=1; Max-Age=5"}, "00ab.never", "aquifer_shop=00ab.1086400; Path=/; Max-Age=86400; HttpOnly"},
		{[]string{"id=; Max-Age=0"}, "00ab", "id=; Max-Age=0"},
	} {
		h := http.Header{"Set-Cookie": c.theirs}
		Add(h, "shop", Tag(0xab<<48), c.earlier, now)
		if got := h["Set-Cookie"]; got[len(got)-1] != c.want || !slices.Equal(got[:len(c.theirs)], c.theirs) {
			t.Errorf("%q after %q: got %q, want %s", c.theirs, c.earlier, got, c.want)
		}
	}
}

func TestCutLeavesTheOtherCookiesAsTheyAre(t *testing.T) {
	for header, want := range map[string]string{
		"aquifer_shop=00ab":                              "",
		"aquifer_shop=00ab; a=1":                         "a=1",
		`a="x y";b=2; aquifer_shop=00ab; aquifer_blog=1`: `a="x y";b=2; aquifer_blog=1`,
		"my_aquifer_shop=1; aquifer_shop=00ab":           "my_aquifer_shop=1",
	} {
		value, rest := Cut([]job.Header{{Name: "Cookie", Value: header}}, "shop")
		if value != "00ab" || (want == "") != (len(rest) == 0) || want != "" && rest[0].Value != want {
			t.Errorf("%s: got %q and %v", header, value, rest)
		}
	}
}
