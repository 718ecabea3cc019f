package backup

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"path"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// archive is a backup whose files are ready in a directory.
type archive struct {
	Manifest
	encoded []byte // the manifest
	fs      vfs.FS
	dir     string
}

// newArchive completes m with the files in dir, which must no longer change.
func newArchive(fsys vfs.FS, dir string, m Manifest) (*archive, error) {
	m.Format = format
	a := &archive{Manifest: m, fs: fsys, dir: dir}
	err := a.list("")
	if err == nil {
		err = a.validate()
	}
	if err == nil {
		a.encoded, err = json.MarshalIndent(a.Manifest, "", "  ")
	}
	return a, err
}

// list adds the file or the directory with the given name to the manifest.
func (a *archive) list(name string) error {
	full := a.fs.PathJoin(a.dir, name)
	info, err := a.fs.Stat(full)
	if err != nil {
		return err
	}
	if !info.IsDir() {
		a.Files = append(a.Files, File{Name: name, Size: info.Size()})
		return nil
	}
	children, err := a.fs.List(full)
	if err != nil {
		return err
	}
	slices.Sort(children)
	for _, child := range children {
		if err := a.list(path.Join(name, child)); err != nil {
			return err
		}
	}
	return nil
}

func (a *archive) header(f File) *tar.Header {
	return &tar.Header{Typeflag: tar.TypeReg, Name: f.Name, Size: f.Size, Mode: 0o600, ModTime: a.CreatedAt}
}

// length returns the number of bytes that write writes.
func (a *archive) length() int64 {
	const block = 512
	files, sums := append([]File{{manifestName, int64(len(a.encoded))}}, a.Files...), File{Name: sumsName}
	for _, f := range files {
		sums.Size += int64(len(sumLine(make([]byte, sha256.Size), f.Name)))
	}
	total := int64(2 * block) // the end marker
	for _, f := range append(files, sums) {
		var header bytes.Buffer                             // a long name or a large size takes extra blocks
		_ = tar.NewWriter(&header).WriteHeader(a.header(f)) // write reports an error
		total += int64(header.Len()) + (f.Size+block-1)/block*block
	}
	return total
}

// write reads each file once. That is why the checksums come last. It calls release when it no longer needs the files.
func (a *archive) write(w io.Writer, release func()) error {
	out := tar.NewWriter(w)
	var sums bytes.Buffer
	add := func(f File, content io.Reader) error {
		if err := out.WriteHeader(a.header(f)); err != nil {
			return err
		}
		hash := sha256.New()
		if _, err := io.CopyN(io.MultiWriter(out, hash), content, f.Size); err != nil {
			return fmt.Errorf("%s: %w", f.Name, err)
		}
		sums.WriteString(sumLine(hash.Sum(nil), f.Name))
		return nil
	}
	if err := add(File{manifestName, int64(len(a.encoded))}, bytes.NewReader(a.encoded)); err != nil {
		return err
	}
	for _, f := range a.Files {
		content, err := a.fs.Open(a.fs.PathJoin(a.dir, f.Name))
		if err != nil {
			return err
		}
		err = add(f, content)
		_ = content.Close()
		if err != nil {
			return err
		}
	}
	release()
	if err := add(File{sumsName, int64(sums.Len())}, bytes.NewReader(sums.Bytes())); err != nil {
		return err
	}
	return out.Close()
}
