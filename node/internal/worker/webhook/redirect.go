package webhook

import (
	"net/url"
	"regexp"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// maxLocationBytes limits the text of a receiver that is stored with the job.
const maxLocationBytes = 512

// locationOf returns the target of a redirect, or "". It drops the credentials, the query and the fragment, because a login page
// gets session tokens and the whole webhook URL there, under any name.
func locationOf(r Reply) string {
	if r.Status/100 != 3 {
		return ""
	}
	u, err := url.Parse(r.Header.Get("Location"))
	if err != nil {
		return ""
	}
	text := (&url.URL{Scheme: u.Scheme, Host: u.Host, Path: u.Path, RawPath: u.RawPath}).String()
	text, _, _ = strings.Cut(text, ";") // such as ;jsessionid=
	return text[:min(len(text), maxLocationBytes)]
}

// longSegment matches a segment of a path that is long enough to be a token.
var longSegment = regexp.MustCompile(`/[^/]{16,}`)

// loggedLocation masks the tokens that many receivers have in their paths. Unlike the job, the log does not show the webhook's path.
func loggedLocation(location string) string {
	origin, path := "", location
	if scheme, rest, ok := strings.Cut(location, "//"); ok {
		host, _, _ := strings.Cut(rest, "/")
		origin, path = scheme+"//"+host, rest[len(host):]
	}
	return origin + longSegment.ReplaceAllLiteralString(path, "/"+job.Redacted)
}
