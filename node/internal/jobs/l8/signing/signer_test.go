package signing

import (
	"crypto/ecdh"
	"crypto/rand"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/internal/wire/l8crypto"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// notFound is the transport to a receiver without L8.
type notFound struct{}

func (notFound) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	http.NotFound(w, r)
	return w.Result(), nil
}

// newDeliverer returns a function that signs one delivery of 1 KiB. stored is the receiver's trust file, or nil.
func newDeliverer(t testing.TB, secrets [][]byte, stored *trust) func() {
	t.Helper()
	id := Identity{Key: newKey(), trust: trustDir{fs: vfs.Default, path: filepath.Join(t.TempDir(), trustDirName)}}
	if stored != nil {
		if err := id.trust.write(stored); err != nil {
			t.Fatal(err)
		}
	}
	s := New(Config{Identity: id, Secrets: secrets, Transport: notFound{}, Logger: slog.New(slog.DiscardHandler)})
	ctx, d := t.Context(), Delivery{Origin: testOrigin, ID: "webhook:1", Body: make([]byte, 1024)}
	return func() {
		if err := s.Deliver(ctx, d, func([]job.Header, []byte) int { return http.StatusOK }); err != nil {
			t.Fatal(err)
		}
	}
}

func TestUnsignedDeliveryAllocatesNothing(t *testing.T) {
	if n := testing.AllocsPerRun(1000, newDeliverer(t, nil, nil)); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func BenchmarkDeliver(b *testing.B) {
	exchange, _ := ecdh.X25519().GenerateKey(rand.Reader)
	signed := trust{Domain: testOrigin, PublicKey: l8crypto.Encode(publicKey(newKey()))}
	encrypted := signed
	encrypted.Capabilities, encrypted.EncryptionPublicKey = []string{l8crypto.CapabilityEncrypted}, l8crypto.Encode(exchange.PublicKey().Bytes())
	for _, bb := range []struct {
		name    string
		secrets [][]byte
		stored  *trust
	}{{"unsigned", nil, nil}, {"standard", [][]byte{randomBytes(32)}, nil}, {"l8", nil, &signed}, {"encrypted", nil, &encrypted}} {
		b.Run(bb.name, func(b *testing.B) {
			deliver := newDeliverer(b, bb.secrets, bb.stored)
			for b.Loop() {
				deliver()
			}
		})
	}
}
