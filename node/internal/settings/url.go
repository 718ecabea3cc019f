package settings

import (
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/display"
)

// urlRule is the rule for the URL of a service that the node calls on its own behalf, such as the registry.
const urlRule = "an absolute http or https URL without credentials and fragment"

// validURL reports whether a text follows urlRule.
func validURL(text string) bool {
	u, err := url.Parse(text)
	return err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Hostname() != "" && validPort(u) &&
		u.User == nil && !strings.Contains(text, "#")
}

// CheckURL reports a URL that is not an absolute http or https URL, or has credentials or a fragment.
func (r *Report) CheckURL(name, text string) {
	r.Check(validURL(text), name, urlRule, RedactURL(text))
	r.checkHiddenPassword(name, text)
}

// passwordAsPort matches a URL whose password starts with digits and a slash, so that they parse as a port and a path.
// An @ at the start of a segment is part of a name, as in npm's scopes.
var passwordAsPort = regexp.MustCompile(`^[^/]*//[^/@]*:\d+/.*[^/]@`)

// checkHiddenPassword reports a valid URL that seems to have a password, and returns false then.
func (r *Report) checkHiddenPassword(name, text string) bool {
	ok := !validURL(text) || !passwordAsPort.MatchString(text)
	r.Check(ok, name, "a URL without credentials; write an @ in its path as %40", RedactURL(text))
	return ok
}

// CheckProxyURL reports a URL that is neither empty nor that of an HTTP proxy. The scheme may be left out.
func (r *Report) CheckProxyURL(name, text string) {
	u, err := url.Parse("http://" + strings.TrimPrefix(text, "http://"))
	ok := text == "" || err == nil && u.Hostname() != "" && validPort(u) && len(u.Path) <= 1 &&
		!strings.Contains(u.RawQuery+u.Fragment, "@") // a password has ended the host early
	r.Check(ok, name, "http://[user:password@]host[:port]", RedactURL(text))
}

// CheckOrigins reports the entries that are neither * nor the origin of a web page.
func (r *Report) CheckOrigins(name string, origins []string) {
	for _, origin := range origins {
		u, err := url.Parse(origin)
		ok := origin == "*" || err == nil && u.Host != "" && origin == u.Scheme+"://"+u.Host
		r.Check(ok, name, "* or a list of scheme://host[:port] without a path", origin)
	}
}

func validPort(u *url.URL) bool {
	if u.Port() == "" {
		return !strings.HasSuffix(u.Host, ":")
	}
	n, err := strconv.ParseUint(u.Port(), 10, 16)
	return err == nil && n > 0
}

// RedactURL redacts the parts of a URL that may be secret. The text need not be a valid URL.
func RedactURL(text string) string { return display.URL(text) }
