package ratelimit

import (
	"bytes"
	"cmp"
	"regexp"
)

// awsThrottleCode matches the codes that AWS's SDKs retry as throttling, with the namespace before or the URL after them. It omits
// LimitExceededException, which most services use for a quota that no wait restores.
var awsThrottleCode = regexp.MustCompile(
	`(^|#)(\w*Throttl(ing|ed)|TooManyRequests|ProvisionedThroughputExceeded|RequestLimitExceeded|SlowDown)(Exception)?(:|$)`)

// awsThrottles looks for the error's code in each of the places that AWS's protocols use.
func awsThrottles(r *response) bool {
	code := cmp.Or(r.header.Get("X-Amzn-Errortype"), r.body.first("__type"))
	if code != "" || len(r.body) > 0 {
		return awsThrottleCode.MatchString(code)
	}
	_, rest, _ := bytes.Cut(decode(r.header, r.raw), []byte("<Code>"))
	inXML, _, found := bytes.Cut(rest, []byte("</Code>"))
	return found && awsThrottleCode.Match(inXML)
}
