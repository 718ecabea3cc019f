package job

import (
	"net/url"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/display"
)

// Redacted is the placeholder that replaces a secret in output.
const Redacted = display.Redacted

// Secret reports whether a header with this name usually holds a credential, such as Authorization, Cookie, X-Api-Key, X-Auth and
// X-Hub-Signature. It ignores case and punctuation. A name is secret if it ends in key, token or auth, has the word auth, sig, pass or
// pwd, or contains one of the parts that are listed below. In a URL, so are the parameters code and appid.
func Secret(name string) bool {
	switch name { // every call of an SDK or a browser has these
	case "Authorization", "X-Api-Key", "Cookie":
		return true
	case "Accept", "Accept-Encoding", "Content-Type", "User-Agent", "X-Stainless-Arch", "X-Stainless-Lang", "X-Stainless-Os",
		"X-Stainless-Package-Version", "X-Stainless-Retry-Count", "X-Stainless-Runtime", "X-Stainless-Runtime-Version",
		"X-Stainless-Async", "X-Stainless-Timeout", "X-Stainless-Read-Timeout", "Anthropic-Version", "Accept-Language", "Sec-Fetch-Mode",
		"Sec-Fetch-Dest", "Sec-Fetch-Site", "Sec-Ch-Ua", "Sec-Ch-Ua-Mobile", "Sec-Ch-Ua-Platform", "Referer", "Origin", "Priority",
		"X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Aqueduct-Forwarded":
		return false
	}
	joined := make([]byte, 0, 64)
	for word := range strings.FieldsFuncSeq(strings.ToLower(name), func(r rune) bool { return r < 'a' || r > 'z' }) {
		if slices.Contains([]string{"auth", "sig", "pass", "pwd"}, word) {
			return true
		}
		joined = append(joined, word...)
	}
	letters := string(joined)
	endsIn := func(suffix string) bool { return strings.HasSuffix(letters, suffix) }
	contains := func(part string) bool { return strings.Contains(letters, part) }
	return slices.ContainsFunc([]string{"key", "token", "auth"}, endsIn) ||
		slices.ContainsFunc([]string{
			"apikey", "accesskey", "authentic", "authoriz", "cookie", "credential", "hmac", "jwt", "passphrase", "passw", "secret", "session", "signature",
			"websocketprotocol", // a browser can send an API key only as a subprotocol
		}, contains)
}

// RedactURL returns a URL for display. It redacts the user information, and the values of the parameters that usually hold a
// credential. raw may be malformed, or only a query.
func RedactURL(raw string) string {
	if strings.IndexByte(raw, '=') < 0 && strings.IndexByte(raw, '@') < 0 { // as in most header values
		return raw
	}
	end := strings.IndexAny(raw, "?#")
	if end < 0 {
		return redactUserinfo(raw)
	}
	shown := []string{redactUserinfo(raw[:end])}
	for rest := raw[end:]; rest != ""; {
		parameter := rest // starts with its separator
		if next := strings.IndexAny(rest[1:], "&#"); next >= 0 {
			parameter = rest[:1+next]
		}
		rest = rest[len(parameter):]
		if name, _, ok := strings.Cut(parameter, "="); ok && holdsSecret(parameter[1:]) {
			parameter = name + "=" + Redacted
		}
		shown = append(shown, parameter)
	}
	return strings.Join(shown, "")
}

func redactUserinfo(raw string) string {
	scheme, rest, _ := strings.Cut(raw, "://")
	authority, _, _ := strings.Cut(rest, "/")
	if at := strings.LastIndexByte(authority, '@'); at >= 0 {
		return scheme + "://" + Redacted + rest[at:]
	}
	return raw
}

// holdsSecret reports whether name=value has a secret name, or a value that is itself a URL with a credential.
func holdsSecret(parameter string) bool {
	if decoded, err := url.QueryUnescape(parameter); err == nil {
		parameter = decoded
	}
	for part := range strings.FieldsFuncSeq(parameter, func(r rune) bool { return strings.ContainsRune("?&;#", r) }) {
		// Azure Functions and OAuth use code, and some APIs call their key appid.
		if name, _, ok := strings.Cut(part, "="); ok && (Secret(name) || strings.EqualFold(name, "code") || strings.EqualFold(name, "appid")) {
			return true
		}
	}
	return redactUserinfo(parameter) != parameter
}
