//go:build unix

package main

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/filelock"
	"github.com/aquifer-fleet/aquifer/internal/disk/tokenfile"
)

// A tokenRole is a kind of token. Its file comes only from the node's own variable, so that no flag can put a user into the
// admins' file.
type tokenRole string

const userRole tokenRole = "user"

func (r tokenRole) variable() string { return "AQUIFER_" + strings.ToUpper(string(r)) + "_TOKENS_FILE" }

// line returns a token's line in the role's file.
func (r tokenRole) line(name, token string) string {
	if r == userRole {
		return name + "=" + token
	}
	return token + " # " + name
}

// nameOf returns the name that line has stored, or "".
func (r tokenRole) nameOf(e tokenfile.Entry) string {
	if r != userRole {
		return e.Comment
	}
	user, token, _ := strings.Cut(e.Text, "=")
	if strings.Trim(token, "=") == "" { // the entry has no user, so it may be a bare token
		return ""
	}
	return strings.TrimSpace(user)
}

type listedToken struct {
	Name string    `json:"name"`
	Role tokenRole `json:"role"`
	ID   string    `json:"id"`
	File string    `json:"file"`
	Line int       `json:"line"`

	entry string
}

// listTokens returns the tokens of all token files.
func (p *process) listTokens() ([]listedToken, error) {
	tokens, hasFile := []listedToken{}, false
	for _, role := range []tokenRole{userRole, "api", "admin"} {
		path := p.env(role.variable())
		if path == "" {
			continue
		}
		hasFile = true
		file, err := tokenfile.Read(path)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", role.variable(), err)
		}
		for _, e := range file.Entries() {
			id := fmt.Sprintf("%.4x", sha256.Sum256([]byte(e.Text)))
			tokens = append(tokens, listedToken{Name: role.nameOf(e), Role: role, ID: id, File: path, Line: e.Line, entry: e.Text})
		}
	}
	if !hasFile {
		return nil, fail(exitUsage, "set AQUIFER_USER_TOKENS_FILE, AQUIFER_API_TOKENS_FILE or AQUIFER_ADMIN_TOKENS_FILE as for the node")
	}
	return tokens, nil
}

// editTokenFile changes or creates a file under a lock. It writes in place, because a renamed file would have another owner, and a
// container that has mounted the old one would keep accepting a removed token.
func editTokenFile(path string, edit func(tokenfile.File) tokenfile.File) error {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := filelock.Lock(f); err != nil {
		return err
	}
	old, err := io.ReadAll(f)
	if err != nil {
		return err
	}
	lines, err := tokenfile.Parse(old)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	if err := overwrite(f, edit(lines).Bytes(), len(old)); err != nil {
		return errors.Join(err, overwrite(f, old, 0)) // a full disk must not leave half a token
	}
	return nil
}

// overwrite replaces a file's contents. Until the file is truncated, blank lines cover its old end, which a node would take for a token.
func overwrite(f *os.File, data []byte, oldSize int) error {
	padding := bytes.Repeat([]byte{'\n'}, max(oldSize-len(data), 0))
	if _, err := f.WriteAt(append(data, padding...), 0); err != nil {
		return err
	}
	return errors.Join(f.Truncate(int64(len(data))), f.Sync())
}
