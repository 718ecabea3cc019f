package signing

import (
	"crypto/ecdh"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/internal/wire/l8crypto"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// trust is a receiver that has completed the handshake. The exported fields are the stored format of a trust file.
type trust struct {
	Domain              string   `json:"domain"` // scheme://host[:port]
	PublicKey           string   `json:"public_key"`
	ValidatedAt         int64    `json:"validated_at"` // Unix s
	ProtocolVersion     string   `json:"protocol_version"`
	Capabilities        []string `json:"capabilities"`
	EncryptionPublicKey string   `json:"encryption_public_key,omitempty"`

	key           ed25519.PublicKey
	encryptionKey *ecdh.PublicKey // nil unless the receiver requests encryption
}

// decodeKeys sets the unexported fields.
func (t *trust) decodeKeys() (err error) {
	if t.key, err = l8crypto.Decode("public_key", t.PublicKey, ed25519.PublicKeySize); err != nil {
		return err
	}
	if t.EncryptionPublicKey != "" && slices.Contains(t.Capabilities, l8crypto.CapabilityEncrypted) {
		t.encryptionKey, err = l8crypto.DecodeExchangeKey("encryption_public_key", t.EncryptionPublicKey)
	}
	return err
}

// trustDir is the directory of the trust files. Several nodes may share it.
type trustDir struct {
	fs   vfs.FS
	path string
}

// fileVersion changes when a file is written or deleted. It is zero if the file does not exist.
type fileVersion struct {
	exists         bool
	modified, size int64
}

// errOtherOrigin means that the trust file belongs to the same host with the other scheme. A file's name has no scheme.
var errOtherOrigin = errors.New("the trust file belongs to another origin")

func (d trustDir) file(origin string) string {
	_, host, _ := strings.Cut(origin, "://")
	return d.fs.PathJoin(d.path, strings.ReplaceAll(host, ":", "_")+".json")
}

func (d trustDir) version(origin string) fileVersion {
	info, err := d.fs.Stat(d.file(origin))
	if err != nil {
		return fileVersion{}
	}
	return fileVersion{exists: true, modified: info.ModTime().UnixNano(), size: info.Size()}
}

func (d trustDir) read(origin string) (*trust, error) {
	raw, err := readFile(d.fs, d.file(origin))
	if err != nil {
		return nil, err
	}
	t := new(trust)
	if err := json.Unmarshal(raw, t); err != nil {
		return nil, err
	}
	if err := t.decodeKeys(); err != nil {
		return nil, err
	}
	switch domain := job.TargetOf(t.Domain); { // an operator may have written a default port or a trailing slash
	case domain == origin:
		return t, nil
	case d.file(domain) == d.file(origin):
		return nil, errOtherOrigin
	default:
		return nil, fmt.Errorf("domain must be %q, got %.100q", origin, t.Domain)
	}
}

// write replaces the trust file atomically. If a crash loses the file, the node repeats the handshake.
func (d trustDir) write(t *trust) error {
	if _, err := d.read(t.Domain); errors.Is(err, errOtherOrigin) {
		return err
	}
	raw, err := json.MarshalIndent(t, "", "  ")
	if err != nil {
		return err
	}
	if err := d.fs.MkdirAll(d.path, dirMode); err != nil { // an operator may have deleted the directory
		return err
	}
	temporary, err := writeTemporary(d.fs, d.path, append(raw, '\n'))
	if err != nil {
		return err
	}
	if err := d.fs.Rename(temporary, d.file(t.Domain)); err != nil {
		return errors.Join(err, d.fs.Remove(temporary))
	}
	return nil
}

func (d trustDir) remove(origin string) error {
	if _, err := d.read(origin); errors.Is(err, errOtherOrigin) || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return d.fs.Remove(d.file(origin))
}
