package signing

import (
	"fmt"
	"os"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/internal/wire/l8crypto"
)

// The node does not log errOtherOrigin, so a mistake in a handwritten file must cause another error.
func TestDomainOfAHandwrittenTrustFile(t *testing.T) {
	const origin = "https://app.test"
	dir, key := trustDir{fs: vfs.Default, path: t.TempDir()}, l8crypto.Encode(publicKey(newKey()))
	for domain, want := range map[string]string{
		"https://app.test/":    "",
		"https://app.test:443": "",
		"https://App.test":     "",
		"http://app.test":      errOtherOrigin.Error(),
		"app.test":             `domain must be "https://app.test", got "app.test"`,
		"https://other.test":   `domain must be "https://app.test", got "https://other.test"`,
		"":                     `domain must be "https://app.test", got ""`,
	} {
		if err := os.WriteFile(dir.file(origin), fmt.Appendf(nil, `{"domain":%q,"public_key":%q}`, domain, key), 0o600); err != nil {
			t.Fatal(err)
		}
		var got string
		if _, err := dir.read(origin); err != nil {
			got = err.Error()
		}
		if got != want {
			t.Errorf("domain %q: got error %q, want %q", domain, got, want)
		}
	}
}
