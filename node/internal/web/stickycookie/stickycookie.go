// Package stickycookie keeps a visitor with the backend that has set the visitor's cookies.
//
// The cookie's value is a tag of the backend and, after a dot, the time at which the cookie expires. The tag is a hash so short that
// countless addresses have the same one. It needs no secret, because it can choose only among the backends that its route may use anyway.
//
// If a backend accepts connections but fails, as when its nginx responds with 502, a user without the cookie moves at
// once. A user with it moves only after the backend has had no success for 10 s, so that a quick restart ends no
// session. Once health checks mark the backend down, all users move.
package stickycookie

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// sessionTime stands for the lifetime of a session cookie, if the application also has one that expires.
const sessionTime = 24 * time.Hour

func nameOf(route string) string { return "aquifer_" + route }

// Tag returns the tag of a backend, given a hash of its name.
func Tag(hash uint64) string { return fmt.Sprintf("%04x", hash>>48) }

// TagIn returns the tag in the value of a cookie.
func TagIn(value string) string {
	tag, _, _ := strings.Cut(value, ".")
	return tag
}

// Cut returns the value of a route's cookie, and the headers without it. It does not modify headers.
func Cut(headers []job.Header, route string) (value string, rest []job.Header) {
	prefix := nameOf(route) + "="
	hasCookie := func(h job.Header) bool {
		return strings.EqualFold(h.Name, "Cookie") && strings.Contains(h.Value, prefix)
	}
	if !slices.ContainsFunc(headers, hasCookie) {
		return "", headers
	}
	for _, h := range headers {
		if hasCookie(h) {
			others := slices.DeleteFunc(strings.Split(h.Value, ";"), func(cookie string) bool {
				found, isOurs := strings.CutPrefix(strings.TrimSpace(cookie), prefix)
				if isOurs {
					value = strings.Clone(found)
				}
				return isOurs
			})
			if h.Value = strings.TrimSpace(strings.Join(others, ";")); h.Value == "" {
				continue
			}
		}
		rest = append(rest, h)
	}
	return value, rest
}

// Add adds the route's cookie to a response that sets one of its own. The cookie is as secure as the application's, and lasts at least as
// long as all that it has set so far. earlier is the value in the request, or "".
func Add(h http.Header, route, tag, earlier string, now time.Time) {
	ours := http.Cookie{Name: nameOf(route), Value: tag, Path: "/", HttpOnly: true} //nolint:gosec // it follows the application's
	var lasts lifetime
	for _, line := range h["Set-Cookie"] {
		theirs, err := http.ParseSetCookie(line)
		if err != nil { // browsers accept more values
			theirs = new(http.Cookie)
		}
		if !lasts.add(expiryOf(theirs, now), now) {
			continue
		}
		ours.Secure = ours.Secure || theirs.Secure
		if theirs.SameSite == http.SameSiteNoneMode {
			ours.SameSite, ours.Partitioned = theirs.SameSite, theirs.Partitioned
		}
		if theirs.Domain != "" {
			ours.Domain = theirs.Domain
		}
	}
	if lasts == (lifetime{}) { // the response only deletes cookies
		return
	}
	if earlier != "" {
		lasts.add(expiryIn(earlier), now)
	}
	if expiry := lasts.expiry(now); !expiry.IsZero() {
		ours.Value, ours.MaxAge = fmt.Sprint(tag, ".", expiry.Unix()), int(expiry.Unix()-now.Unix())
	}
	h["Set-Cookie"] = append(slices.Clip(h["Set-Cookie"]), ours.String())
}

// expiryOf returns the zero time for a session cookie.
func expiryOf(c *http.Cookie, now time.Time) time.Time {
	const longest = 400 * 24 * 60 * 60 // browsers keep no cookie for longer
	if c.MaxAge != 0 {
		return now.Add(time.Duration(min(c.MaxAge, longest)) * time.Second)
	}
	return c.Expires
}

func expiryIn(value string) time.Time {
	_, text, _ := strings.Cut(value, ".")
	if seconds, err := strconv.ParseUint(text, 10, 33); err == nil {
		return time.Unix(int64(seconds), 0)
	}
	return time.Time{}
}

// lifetime covers several cookies.
type lifetime struct {
	session bool
	until   time.Time
}

// add reports whether the cookie with the given expiry is still valid.
func (l *lifetime) add(expiry, now time.Time) bool {
	switch {
	case expiry.IsZero():
		l.session = true
	case !expiry.After(now):
		return false
	case expiry.After(l.until):
		l.until = expiry
	}
	return true
}

func (l *lifetime) expiry(now time.Time) time.Time {
	if least := now.Add(sessionTime); l.session && !l.until.IsZero() && l.until.Before(least) {
		return least
	}
	return l.until
}
