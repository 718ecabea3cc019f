package backup

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// Restore extracts the rest of the archive beside dbPath, verifies it, and calls inspect with the path of the extracted job store.
// Only then does it move the files to where a node with that DB_PATH finds them. It replaces no file.
func (r *Reader) Restore(dbPath string, inspect func(store string) error) (err error) {
	dbPath = filepath.Clean(dbPath)
	// SQLite would apply another database's log to the restored file.
	if err := checkAbsent(dbPath, dbPath+"-wal", dbPath+"-journal", dbPath+"-"+Transcripts); err != nil {
		return err
	}
	parent, staging := filepath.Dir(dbPath), dbPath+"-restore-staging"
	if err := os.MkdirAll(parent, 0o700); err != nil {
		return err
	}
	if err := os.Mkdir(staging, 0o700); errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s exists: wait for the other restore, or delete the directory if that one was killed", staging)
	} else if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(staging)) }()
	if err := r.extract(staging); err != nil {
		return err
	}
	if err := checkSameKey(filepath.Join(staging, L8Key), filepath.Join(parent, L8Key)); err != nil {
		return err
	}
	if err := inspect(filepath.Join(staging, Store)); err != nil {
		return err
	}
	return r.Manifest.install(staging, dbPath)
}

func (r *Reader) extract(dir string) error {
	subdirs := make(map[string]bool)
	err := r.each(func(f File, content io.Reader) error {
		path := filepath.Join(dir, f.Name)
		subdirs[filepath.Dir(path)] = true
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			return err
		}
		out, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return err
		}
		_, err = io.Copy(out, content)
		return closeSynced(out, err)
	})
	for subdir := range subdirs {
		if err == nil {
			err = syncDir(subdir)
		}
	}
	return err
}

// checkSameKey returns an error if both key files exist and differ.
func checkSameKey(restored, existing string) error {
	want, err := os.ReadFile(restored)
	var got []byte
	if err == nil {
		got, err = os.ReadFile(existing)
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err == nil && !bytes.Equal(got, want):
		return fmt.Errorf("%s is not the backup's L8 key: move it away, or restore into another directory", existing)
	}
	return err
}

// install moves the job store last, so that a store at dbPath is a complete restore. It keeps existing L8 files.
func (m Manifest) install(staging, dbPath string) error {
	for _, f := range m.Files {
		to := filepath.Join(filepath.Dir(dbPath), f.Name)
		if isL8 := f.Name == L8Key || strings.HasPrefix(f.Name, L8Trust+"/"); !isL8 || exists(to) {
			continue
		}
		if err := os.MkdirAll(filepath.Dir(to), 0o700); err != nil {
			return err
		}
		if err := move(filepath.Join(staging, f.Name), to); err != nil {
			return err
		}
	}
	if from := filepath.Join(staging, Transcripts); exists(from) {
		to := filepath.Join(staging, Store, Transcripts)
		if m.SQLite() {
			to = dbPath + "-" + Transcripts
		}
		if err := move(from, to); err != nil {
			return err
		}
	}
	return move(filepath.Join(staging, Store), dbPath)
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
