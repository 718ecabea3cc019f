package batchrun

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// written describes the files that the last run has put beside the state's directory.
type written struct {
	// Output and Partial are the hashes of those files, or "" if there are none.
	Output  string `json:"output"`
	Partial string `json:"partial"`
	// Columns are those of the output, without the ones that the user has added.
	Columns []string `json:"columns"`
}

// unreadOutput is written.Output for a file that could not be imported. It equals no hash, so the file is copied before it is replaced.
const unreadOutput = "unread"

func (s *state) saveWritten() error {
	f, err := os.Create(s.path(writtenFile + ".new"))
	if err != nil {
		return err
	}
	if err := cmp.Or(json.MarshalWrite(f, s.written, lenient), f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), s.path(writtenFile))
}

func (s *state) outputIsMissing() bool {
	info, err := os.Stat(s.output)
	return errors.Is(err, fs.ErrNotExist) || err == nil && info.Size() == 0
}

// outputWasDeleted reports whether the user has deleted or renamed the output of an earlier run.
func (s *state) outputWasDeleted() bool { return s.written.Output != "" && s.outputIsMissing() }

// setOutputAside moves any output into the directory, because it may have the user's edits.
func (s *state) setOutputAside(note func(string)) error {
	hash, err := hashFile(s.output)
	if err != nil || hash == "" {
		return err
	}
	kept := s.path("discarded-" + hash[:8] + filepath.Ext(s.output))
	if err := os.Rename(s.output, kept); err != nil {
		return err
	}
	note(fmt.Sprintf("this run starts over; the previous %s is kept as %s", s.output, kept))
	return nil
}

// partial returns the path for the finished lines of a run that has stopped. The output itself is always complete.
func (s *state) partial() string {
	extension := filepath.Ext(s.output)
	return strings.TrimSuffix(s.output, extension) + ".partial" + extension
}

// publish makes the draft the output, and removes a partial one. Its notes name the copies of edited files.
func (s *state) publish(columns []string) (notes []string, err error) {
	hash, notes, err := s.replace(s.output, s.written.Output)
	if err != nil {
		return nil, err
	}
	if current, _ := hashFile(s.partial()); current != "" && current == s.written.Partial {
		_ = os.Remove(s.partial()) // an edited one stays
	}
	s.written = written{Output: hash, Columns: columns}
	if err := s.saveWritten(); err != nil {
		return nil, err
	}
	_ = os.Remove(s.path(tagFile)) // or the next run looks for batches, and finds none
	return notes, nil
}

func (s *state) publishPartial() (notes []string, err error) {
	if s.written.Partial, notes, err = s.replace(s.partial(), s.written.Partial); err != nil {
		return nil, err
	}
	return notes, s.saveWritten()
}

// replace moves the draft to path, and returns its hash. If the file there is not the known one, it keeps a copy, because no import
// can carry over every edit.
func (s *state) replace(path, known string) (hash string, notes []string, err error) {
	if hash, err = hashFile(s.path(draftFile)); err != nil {
		return "", nil, err
	}
	current, err := hashFile(path)
	if err != nil {
		return "", nil, err
	}
	if current != "" && current != known && current != hash {
		kept := s.path("edited-" + current[:8] + filepath.Ext(path))
		if err := copyFile(path, kept); err != nil {
			return "", nil, err
		}
		notes = []string{fmt.Sprintf("%s may have had your edits, so its previous version is kept as %s", path, kept)}
	}
	return hash, notes, os.Rename(s.path(draftFile), path)
}

// hashFile returns "" for a file that is missing or empty.
func hashFile(path string) (string, error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	} else if err != nil {
		return "", err
	}
	defer f.Close()
	h := sha256.New()
	if n, err := io.Copy(h, f); n == 0 || err != nil {
		return "", err
	}
	return hex.EncodeToString(h.Sum(nil)), nil
}

func copyFile(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.Create(to)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return cmp.Or(err, out.Sync(), out.Close())
}
