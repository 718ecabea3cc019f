package signing

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/internal/wire/l8crypto"
)

const testOrigin = "https://app.test:8443"

func metadata(fields string) []byte {
	return []byte(`{"public_key":"` + l8crypto.Encode(make([]byte, 32)) + `",` + fields + `}`)
}

func TestParseMetadata(t *testing.T) {
	exchangeKey := `"encryption_public_key":"` + l8crypto.Encode(make([]byte, 32)) + `"`
	for _, tt := range []struct {
		fields, endpoint string // no endpoint: an error
		encrypts         bool
	}{
		{`"challenge_endpoint":"/c"`, testOrigin + "/c", false},
		{`"challenge_endpoint":"c"`, testOrigin + "/c", false},
		{`"challenge_endpoint":"@other.test/c"`, testOrigin + "/@other.test/c", false},
		{`"challenge_endpoint":"http://other.test/c"`, "http://other.test/c", false},
		{`"challenge_endpoint":"/c","request_schemas":7`, testOrigin + "/c", false},
		{`"challenge_endpoint":"/c","capabilities":["encrypted_payloads"],` + exchangeKey, testOrigin + "/c", true},
		{`"challenge_endpoint":"/c",` + exchangeKey, testOrigin + "/c", false},
		{`"challenge_endpoint":"/c","capabilities":["encrypted_payloads"],"encryption_public_key":"AAAA"`, testOrigin + "/c", false},
		{`"challenge_endpoint":"file:///c"`, "", false},
		{`"challenge_endpoint":"http://user@other.test/"`, "", false},
		{`"challenge_endpoint":""`, "", false},
		{`"challenge_endpoint":"/c","public_key":"AAAA"`, "", false},
	} {
		got, endpoint, err := parseMetadata(testOrigin, metadata(tt.fields))
		if (err != nil) != (tt.endpoint == "") || err == nil && (endpoint.String() != tt.endpoint || (got.encryptionKey != nil) != tt.encrypts) {
			t.Errorf("%s: got %+v, %v, %v", tt.fields, got, endpoint, err)
		}
	}
}

// Accepted metadata has an HTTP endpoint, and gives the same keys after a round trip through its trust file.
func FuzzMetadata(f *testing.F) {
	f.Add([]byte(`{"ok":true}`))
	f.Add(metadata(`"challenge_endpoint":"//other.test/c?x#y"`))
	f.Add(metadata(`"challenge_endpoint":"/c","capabilities":["encrypted_payloads"],"encryption_public_key":"` + l8crypto.Encode(make([]byte, 32)) + `"`))
	f.Fuzz(func(t *testing.T, raw []byte) {
		parsed, endpoint, err := parseMetadata(testOrigin, raw)
		if err != nil {
			return
		}
		if endpoint.Scheme != "http" && endpoint.Scheme != "https" || endpoint.Host == "" || len(parsed.key) != 32 {
			t.Fatalf("accepted %v and %+v", endpoint, parsed)
		}
		dir := trustDir{fs: vfs.NewMem(), path: "trust"}
		if err := dir.write(parsed); err != nil {
			t.Fatal(err)
		}
		stored, err := dir.read(testOrigin)
		if err != nil || !stored.key.Equal(parsed.key) || (stored.encryptionKey == nil) != (parsed.encryptionKey == nil) {
			t.Errorf("stored %+v as %+v, %v", parsed, stored, err)
		}
	})
}

func TestSchemesOfOneHostKeepSeparateTrust(t *testing.T) {
	dir := trustDir{fs: vfs.NewMem(), path: "trust"}
	key := l8crypto.Encode(make([]byte, 32))
	if err := dir.write(&trust{Domain: "https://app.test", PublicKey: key}); err != nil {
		t.Fatal(err)
	}
	if _, err := dir.read("http://app.test"); err == nil {
		t.Error("HTTP got the trust of HTTPS")
	}
	if dir.write(&trust{Domain: "http://app.test", PublicKey: key}) == nil || dir.remove("http://app.test") != nil {
		t.Error("HTTP replaced the file of HTTPS")
	}
	if _, err := dir.read("https://app.test"); err != nil {
		t.Error(err)
	}
}
