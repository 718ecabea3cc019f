package sigv4

import (
	"net/http"
	"testing"
	"time"
)

func TestIdentityDropsOnlyASignature(t *testing.T) {
	for header, want := range map[string]string{
		"AWS4-HMAC-SHA256 Credential=AKID/20260101/us-east-1/bedrock/aws4_request, Signature=1": "AWS4-HMAC-SHA256 Credential=AKID",
		"Bearer a/b": "Bearer a/b",
	} {
		if got := Identity(header); got != want {
			t.Errorf("Identity(%q) = %q, want %q", header, got, want)
		}
	}
}

func TestExpiryCountsFromArrivalIfTheDateIsImplausible(t *testing.T) {
	now := time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
	for date, want := range map[string]time.Duration{"20260101T115900Z": life - time.Minute, "20260101T110000Z": life, "20260101T130000Z": life, "": life} {
		if got := Expiry(http.Header{"Authorization": {"AWS4-HMAC-SHA256"}, "X-Amz-Date": {date}}, now).Sub(now); got != want {
			t.Errorf("date %q: expires after %v, want %v", date, got, want)
		}
	}
	if got := Expiry(http.Header{"Authorization": {"Bearer key"}}, now); !got.IsZero() {
		t.Errorf("an unsigned request expires at %v", got)
	}
}
