package signing

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/internal/wire/l8crypto"
)

func load(t *testing.T, c IdentityConfig) Identity {
	t.Helper()
	c.Logger = slog.New(slog.DiscardHandler)
	id, err := LoadIdentity(c)
	if err != nil {
		t.Error(err)
	}
	return id
}

// The files in testdata/stored are in the released format, and must never change.
func TestStoredKeyAndTrustFileOpen(t *testing.T) {
	const origin, file = "https://app.example.com:8443", "l8-trust/app.example.com_8443.json"
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata/stored")); err != nil {
		t.Fatal(err)
	}
	id := load(t, IdentityConfig{FS: vfs.Default, DBPath: filepath.Join(dir, "aquifer.db")})
	if got := l8crypto.Encode(publicKey(id.Key)); got != "iojj3XQJ8ZX9UtstPLpdcspnCb8dlBIb83SIAbQPb1w=" {
		t.Errorf("the public key is %s", got)
	}
	stored, err := id.trust.read(origin)
	if err != nil || l8crypto.Encode(stored.encryptionKey.Bytes()) != "Xf7dO2vUf2+ijuFdlp1bsOpTd01Ii9r53xxuASSz7yI=" {
		t.Fatalf("got %+v, %v", stored, err)
	}
	if err := os.RemoveAll(id.trust.path); err != nil {
		t.Fatal(err)
	}
	if err := id.trust.write(stored); err != nil {
		t.Fatal(err)
	}
	want, _ := os.ReadFile(filepath.Join("testdata/stored", file))
	if got, err := os.ReadFile(filepath.Join(dir, file)); err != nil || !bytes.Equal(got, want) {
		t.Errorf("wrote %s, %v", got, err)
	}
	wantMode(t, filepath.Join(dir, file), 0o600)
}

func wantMode(t *testing.T, path string, mode os.FileMode) {
	t.Helper()
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != mode {
		t.Errorf("%s: got %v, %v, want mode %v", path, info, err, mode)
	}
}

func TestNodesThatStartTogetherShareOneKey(t *testing.T) {
	dir := t.TempDir()
	var ids [8]Identity
	var wg sync.WaitGroup
	for i := range ids {
		wg.Go(func() { ids[i] = load(t, IdentityConfig{FS: vfs.Default, DBPath: filepath.Join(dir, "aquifer.db")}) })
	}
	wg.Wait()
	for _, id := range ids {
		if !id.Key.Equal(ids[0].Key) {
			t.Error("two keys")
		}
	}
	wantMode(t, filepath.Join(dir, ".l8-key"), 0o600)
	wantMode(t, filepath.Join(dir, "l8-trust"), 0o700)
	if entries, _ := os.ReadDir(dir); len(entries) != 2 {
		t.Errorf("left %v", entries)
	}
}

// volumeFS can create directories only under volume, like a container with a read-only root.
type volumeFS struct {
	vfs.FS
	volume string
}

func (f volumeFS) MkdirAll(dir string, mode os.FileMode) error {
	if !strings.HasPrefix(dir, f.volume) {
		return os.ErrPermission
	}
	return f.FS.MkdirAll(dir, mode)
}

func memoryWith(t *testing.T, path string, content []byte) *vfs.MemFS {
	t.Helper()
	fs := vfs.NewMem()
	if path == "" {
		return fs
	}
	_ = fs.MkdirAll(filepath.Dir(path), dirMode)
	temporary, err := writeTemporary(fs, "/", content)
	if err != nil || fs.Rename(temporary, path) != nil {
		t.Fatalf("could not write %s: %v", path, err)
	}
	return fs
}

func TestPlacesOfTheFiles(t *testing.T) {
	for name, tt := range map[string]struct {
		config                   IdentityConfig
		existing, volume         string
		wantKey, wantTrustParent string
	}{
		"beside the store":  {IdentityConfig{DBPath: "/data/aquifer.db/"}, "", "", "/data/.l8-key", "/data"},
		"working directory": {IdentityConfig{DBPath: "/data/aquifer.db"}, ".l8-key", "", ".l8-key", "."},
		"L8_KEY_PATH":       {IdentityConfig{DBPath: "/data/aquifer.db", KeyPath: "/keys/k"}, ".l8-key", "", "/keys/k", "/keys"},
		"read-only secret":  {IdentityConfig{DBPath: "/data/aquifer.db", KeyPath: "/secrets/k"}, "/secrets/k", "/data", "/secrets/k", "/data"},
		"root of a volume":  {IdentityConfig{DBPath: "/data"}, "", "/data/", "/data/.l8-key", "/data"},
	} {
		fs := memoryWith(t, tt.existing, newKey())
		tt.config.FS = volumeFS{fs, tt.volume}
		id := load(t, tt.config)
		if raw, err := readFile(fs, tt.wantKey); err != nil || !bytes.Equal(raw, id.Key) || filepath.Dir(id.trust.path) != tt.wantTrustParent {
			t.Errorf("%s: trust in %s, key file: %v", name, id.trust.path, err)
		}
		if !load(t, tt.config).Key.Equal(id.Key) {
			t.Errorf("%s: another key after a restart", name)
		}
	}
}

func TestKeyWithoutAFile(t *testing.T) {
	key, fs := newKey(), vfs.NewMem()
	id := load(t, IdentityConfig{FS: fs, DBPath: "/data/db", KeyPath: "/data/k", PrivateKey: l8crypto.Encode(key)})
	if !id.Key.Equal(key) || exists(fs, "/data/k") {
		t.Error("L8_PRIVATE_KEY does not replace the file")
	}
	if err := checkKey(load(t, IdentityConfig{FS: volumeFS{fs, "/none"}, DBPath: "/data/db"}).Key); err != nil {
		t.Errorf("on a read-only disk: %v", err)
	}
}

func TestUnusableKeyStopsTheStart(t *testing.T) {
	for says, c := range map[string]IdentityConfig{
		"/data/.l8-key: an Ed25519 private key must have 64 bytes, got 3": {FS: memoryWith(t, "/data/.l8-key", []byte("key"))},
		"must be the public key of its first 32 bytes":                    {FS: memoryWith(t, "/data/.l8-key", make([]byte, 64))},
		"L8_KEY_PATH: create /keys/k: permission denied":                  {FS: volumeFS{vfs.NewMem(), "/data"}, KeyPath: "/keys/k"},
	} {
		c.DBPath = "/data/db"
		if _, err := LoadIdentity(c); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("got %v, want %q", err, says)
		}
	}
}
