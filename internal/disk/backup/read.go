package backup

import (
	"archive/tar"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
)

// maxManifestBytes is enough for several hundred thousand files.
const maxManifestBytes = 64 << 20

// Reader reads an archive once, from start to end.
type Reader struct {
	// Manifest is well formed, but its checksum is unverified until Verify or Restore succeeds.
	Manifest Manifest

	source io.Reader
	tar    *tar.Reader
	sums   []string // the lines that SHA256SUMS must have
}

// NewReader reads the manifest.
func NewReader(source io.Reader) (*Reader, error) {
	r := &Reader{source: source, tar: tar.NewReader(source)}
	var raw []byte
	err := r.next(manifestName, func(content io.Reader) (err error) {
		raw, err = io.ReadAll(io.LimitReader(content, maxManifestBytes))
		return err
	})
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(raw, &r.Manifest); err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrDamaged, manifestName, err)
	}
	return r, r.Manifest.validate()
}

// Verify reads the rest of the archive and checks it.
func (r *Reader) Verify() error {
	return r.each(func(_ File, content io.Reader) error {
		_, err := io.Copy(io.Discard, content)
		return err
	})
}

// each calls consume for each file, and then verifies the checksums. consume must read all of the content.
func (r *Reader) each(consume func(f File, content io.Reader) error) error {
	for _, f := range r.Manifest.Files {
		if err := r.next(f.Name, func(content io.Reader) error { return consume(f, content) }); err != nil {
			return err
		}
	}
	want := r.sums
	err := r.next(sumsName, func(content io.Reader) error {
		for _, line := range want {
			got := make([]byte, len(line))
			if _, err := io.ReadFull(content, got); err != nil {
				return err
			}
			if string(got) != line {
				return fmt.Errorf("%w: %s does not match its checksum", ErrDamaged, strings.TrimSpace(line[2*sha256.Size:]))
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	if _, err := r.tar.Next(); !errors.Is(err, io.EOF) {
		return errors.Join(fmt.Errorf("%w: it does not end after %s", ErrDamaged, sumsName), err)
	}
	_, err = io.Copy(io.Discard, r.source) // a source may report an error only at its end
	return err
}

// next passes the next entry to consume. The entry must be a regular file with the given name.
func (r *Reader) next(name string, consume func(io.Reader) error) error {
	hash := sha256.New()
	header, err := r.tar.Next()
	if err == nil {
		if header.Name != name || header.Typeflag != tar.TypeReg {
			return fmt.Errorf("%w: want the regular file %s, got %q", ErrDamaged, name, header.Name)
		}
		err = consume(io.TeeReader(r.tar, hash))
	}
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return fmt.Errorf("%w: it is cut off at %s", ErrDamaged, name)
	case errors.Is(err, tar.ErrHeader), errors.Is(err, tar.ErrInsecurePath):
		return fmt.Errorf("%w: %s: %w", ErrDamaged, name, err)
	}
	r.sums = append(r.sums, sumLine(hash.Sum(nil), name))
	return err
}
