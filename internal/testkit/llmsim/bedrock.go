package llmsim

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"
)

// signatureLife is how long AWS accepts a signed request.
const signatureLife = 5 * time.Minute

// Bedrock is the Format and the LimitStyle of Amazon Bedrock's Converse. A request must have a valid signature, whose secret access
// key is the server's API key. Bedrock reports no limits, and a rejection states no wait.
type Bedrock struct{}

// Match implements Format.
func (Bedrock) Match(path string) (string, bool) { return matchModel(`^/model/(.+)/converse$`, path) }

// Body implements Format.
func (Bedrock) Body(c *Call) string {
	return fmt.Sprintf(`{"metrics":{"latencyMs":%d},"output":{"message":{"content":[{"text":%s}],"role":"assistant"}},"stopReason":"end_turn",`+
		`"usage":{"inputTokens":%d,"outputTokens":%d,"totalTokens":%d}}`,
		c.Generation.Milliseconds(), quote(c.Text...), c.InputTokens, c.OutputTokens, c.InputTokens+c.OutputTokens)
}

// Events implements Format. Converse does not stream, so it returns the plain response.
func (b Bedrock) Events(c *Call) []string { return []string{b.Body(c)} }

func (Bedrock) report(http.Header, *Quota) {}

func (Bedrock) reject(*Call, *Quota, time.Duration) *Rejection {
	return &Rejection{
		Header: http.Header{"X-Amzn-Errortype": {"ThrottlingException"}},
		Body:   `{"message":"Too many requests, please wait before trying again."}`,
	}
}

// verifySignature checks the AWS Signature Version 4 in a request's Authorization header.
func verifySignature(r *http.Request, body []byte, secret string) error {
	const algorithm = "AWS4-HMAC-SHA256"
	pattern := regexp.MustCompile(`^` + algorithm + ` Credential=[^/]+/([^,]+), ?SignedHeaders=([^,]+), ?Signature=(\w+)$`)
	match := pattern.FindStringSubmatch(r.Header.Get("Authorization"))
	if match == nil {
		return errors.New("the request is not signed")
	}
	scope, signedHeaders, signature, date := match[1], match[2], match[3], r.Header.Get("X-Amz-Date")
	signedAt, err := time.Parse("20060102T150405Z", date)
	if err != nil || time.Since(signedAt) > signatureLife {
		return fmt.Errorf("the signature of %q has expired", date)
	}
	key := []byte("AWS4" + secret)
	for part := range strings.SplitSeq(scope, "/") {
		key = sign(key, part)
	}
	digest := sha256.Sum256([]byte(canonicalRequest(r, body, signedHeaders)))
	want := sign(key, fmt.Sprintf("%s\n%s\n%s\n%x", algorithm, date, scope, digest))
	if signature != hex.EncodeToString(want) {
		return errors.New("the signature does not match the request")
	}
	return nil
}

func canonicalRequest(r *http.Request, body []byte, signedHeaders string) string {
	var headers strings.Builder
	for name := range strings.SplitSeq(signedHeaders, ";") {
		value := strings.Join(r.Header.Values(name), ",")
		if name == "host" {
			value = r.Host
		}
		fmt.Fprintf(&headers, "%s:%s\n", name, strings.Join(strings.Fields(value), " "))
	}
	path := strings.ReplaceAll(url.QueryEscape(r.URL.EscapedPath()), "%2F", "/") // AWS escapes the path a second time
	query := strings.ReplaceAll(r.URL.Query().Encode(), "+", "%20")
	return fmt.Sprintf("%s\n%s\n%s\n%s\n%s\n%x", r.Method, path, query, &headers, signedHeaders, sha256.Sum256(body))
}

func sign(key []byte, text string) []byte {
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(text))
	return mac.Sum(nil)
}
