// Package backup writes, serves, verifies and restores the backup of a node. See docs/operate/upgrade.md.
//
// A backup is a tar archive of regular files. The first is manifest.json, and the files that it lists follow in its order. The last
// is SHA256SUMS, which has the format of sha256sum(1) and covers all others. Every later release must read this format.
//
// The manifest has the format version (1), the node's ID and the time. The entry store is the Pebble directory or the SQLite file,
// websocket/ has the transcripts, and .l8-key and l8-trust/ are the signing key and the public keys of receivers. A key from
// L8_PRIVATE_KEY is left out. So are expired and deleted data, the copies of other members' jobs, the registered members of pools,
// and the long responses that the node keeps for clients that resume.
package backup

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"
	"unicode"
)

// format is the version of the archive's layout. The stores have their own versions.
const format = 1

// The top-level names in an archive.
const (
	Store       = "store"     // a Pebble directory or a SQLite file
	Transcripts = "websocket" // a Pebble directory
	L8Key       = ".l8-key"
	L8Trust     = "l8-trust"

	manifestName = "manifest.json"
	sumsName     = "SHA256SUMS"
)

// ErrDamaged means that an archive is incomplete, was changed, or is not a backup.
var ErrDamaged = errors.New("not an intact Aquifer backup")

// Manifest describes a backup.
type Manifest struct {
	Format int    `json:"format"`
	NodeID string `json:"node_id"`
	// CreatedAt is when the backup began. It has every job that was acknowledged by then.
	CreatedAt time.Time `json:"created_at"`
	Files     []File    `json:"files"`
}

// File is one file of a backup. Its name is separated by slashes.
type File struct {
	Name string `json:"name"`
	Size int64  `json:"size"`
}

// SQLite reports whether the store is a SQLite file instead of a Pebble directory.
func (m Manifest) SQLite() bool {
	return slices.ContainsFunc(m.Files, func(f File) bool { return f.Name == Store })
}

// Size returns the total size of the files.
func (m Manifest) Size() (bytes int64) {
	for _, f := range m.Files {
		bytes += f.Size
	}
	return bytes
}

func (m Manifest) validate() error {
	switch {
	case m.Format > format:
		return fmt.Errorf("the backup has format %d and this program reads up to %d: use a newer version", m.Format, format)
	case m.Format < 1:
		return fmt.Errorf("%w: %s has no format", ErrDamaged, manifestName)
	case !slices.ContainsFunc(m.Files, func(f File) bool { return f.Name == Store || strings.HasPrefix(f.Name, Store+"/") }):
		return fmt.Errorf("%w: it has no job store", ErrDamaged)
	}
	for _, f := range m.Files {
		if !validName(f.Name) {
			return fmt.Errorf("%w: the file name %q is not allowed", ErrDamaged, f.Name)
		}
	}
	return nil
}

// validName reports whether a backup may have a file of that name. No such name leads out of the directory that it is joined to.
func validName(name string) bool {
	dir, base, nested := strings.Cut(name, "/")
	if !nested {
		return name == Store || name == L8Key
	}
	return (dir == Store || dir == Transcripts || dir == L8Trust) && fs.ValidPath(name) &&
		!strings.ContainsAny(base, `/\`) && !strings.ContainsFunc(base, unicode.IsControl)
}

// sumLine returns a line of SHA256SUMS.
func sumLine(sum []byte, name string) string { return fmt.Sprintf("%x  %s\n", sum, name) }
