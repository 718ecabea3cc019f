package signing

import (
	"crypto/ed25519"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/internal/disk/private"
)

// The names of the node's stored L8 data.
const (
	keyFileName  = ".l8-key"
	trustDirName = "l8-trust"
)

// Identity is the node's L8 key and the place of its trust files.
type Identity struct {
	Key   ed25519.PrivateKey
	trust trustDir
}

// IdentityConfig says where to find the identity.
type IdentityConfig struct {
	FS vfs.FS
	// PrivateKey and KeyPath are the values of L8_PRIVATE_KEY and L8_KEY_PATH. Either may be empty.
	PrivateKey, KeyPath string
	DBPath              string
	Logger              *slog.Logger
}

// LoadIdentity returns the configured or stored key, or creates and stores a new key.
//
// By default the files are beside DBPath. If that directory is not writable, as when DBPath is the root of a volume, they are inside
// DBPath. If a default place cannot hold a new key, the key lasts for this run only, so that a full disk does not prevent the start.
func LoadIdentity(c IdentityConfig) (Identity, error) {
	dirs := []string{filepath.Dir(filepath.Clean(c.DBPath)), c.DBPath}
	switch {
	case c.KeyPath != "":
		dirs = slices.Insert(dirs, 0, filepath.Dir(c.KeyPath))
	case exists(c.FS, keyFileName):
		dirs = slices.Insert(dirs, 0, ".")
	}
	key, err := c.key(dirs)
	if err != nil {
		return Identity{}, err
	}
	trust := findTrustDir(c.FS, dirs)
	paths := []string{trust.path}
	names, _ := c.FS.List(trust.path) // the directory is missing if no place is writable
	for _, name := range names {
		paths = append(paths, filepath.Join(trust.path, name))
	}
	private.Restrict(c.FS, c.Logger, paths...)
	return Identity{Key: key, trust: trust}, nil
}

func (c IdentityConfig) key(dirs []string) (ed25519.PrivateKey, error) {
	if c.PrivateKey != "" {
		return ParsePrivateKey(c.PrivateKey)
	}
	if c.KeyPath != "" {
		if !exists(c.FS, c.KeyPath) {
			if err := createKey(c.FS, c.KeyPath); err != nil {
				return nil, fmt.Errorf("L8_KEY_PATH: create %s: %w", c.KeyPath, err)
			}
		}
		return readKey(c.FS, c.KeyPath)
	}
	for _, dir := range dirs {
		if path := filepath.Join(dir, keyFileName); exists(c.FS, path) {
			private.Restrict(c.FS, c.Logger, path)
			return readKey(c.FS, path)
		}
	}
	var errs error
	for _, dir := range dirs {
		path := filepath.Join(dir, keyFileName)
		err := createKey(c.FS, path)
		if err == nil {
			return readKey(c.FS, path)
		}
		errs = errors.Join(errs, err)
	}
	c.Logger.Warn("could not store the L8 key; the node gets a new key at each start", "error", errs)
	return newKey(), nil
}

func newKey() ed25519.PrivateKey { return ed25519.NewKeyFromSeed(randomBytes(ed25519.SeedSize)) }

// createKey stores a new key at path, unless another process does so first. A crash leaves either no file or the whole key at path.
func createKey(fsys vfs.FS, path string) error {
	dir, staging := filepath.Dir(path), path+"-"+rand.Text()
	if err := fsys.MkdirAll(staging, dirMode); err != nil {
		return err
	}
	defer func() { _ = fsys.Remove(staging) }()
	temporary, err := writeTemporary(fsys, staging, newKey())
	if err != nil {
		return err
	}
	defer func() { _ = fsys.Remove(temporary) }()
	// Unlike a rename, a link never replaces a key. The rename is for file systems without links.
	if fsys.Link(temporary, path) != nil && !exists(fsys, path) {
		if err := fsys.Rename(temporary, path); err != nil {
			return err
		}
	}
	return syncDir(fsys, dir)
}

func readKey(fsys vfs.FS, path string) (ed25519.PrivateKey, error) {
	raw, err := readFile(fsys, path)
	if err == nil {
		err = checkKey(raw)
	}
	if err != nil {
		return nil, fmt.Errorf("L8 key file %s: %w; restore the file, delete it to get a new key, or set L8_KEY_PATH", path, err)
	}
	return raw, nil
}

// ParsePrivateKey decodes the value of L8_PRIVATE_KEY. The error does not contain the value.
func ParsePrivateKey(text string) (ed25519.PrivateKey, error) {
	raw, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		return nil, fmt.Errorf("the key must be in base64: %w", err)
	}
	return raw, checkKey(raw)
}

func checkKey(raw []byte) error {
	if len(raw) != ed25519.PrivateKeySize {
		return fmt.Errorf("an Ed25519 private key must have %d bytes, got %d", ed25519.PrivateKeySize, len(raw))
	}
	if !ed25519.NewKeyFromSeed(raw[:ed25519.SeedSize]).Equal(ed25519.PrivateKey(raw)) {
		return errors.New("the last 32 bytes of an Ed25519 private key must be the public key of its first 32 bytes")
	}
	return nil
}

// findTrustDir returns the trust directory in the first of dirs that has one or can get one.
func findTrustDir(fsys vfs.FS, dirs []string) trustDir {
	d := trustDir{fs: fsys}
	for _, dir := range dirs {
		if d.path = filepath.Join(dir, trustDirName); fsys.MkdirAll(d.path, dirMode) == nil {
			break
		}
	}
	return d // if no directory is writable, each failed write is logged
}
