package cafile_test

import (
	"crypto/x509"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/network/cafile"
	"github.com/aquifer-fleet/aquifer/internal/network/cafile/catest"
)

func trusts(f *cafile.File, a catest.Authority) bool {
	_, err := a.Certificate.Leaf.Verify(x509.VerifyOptions{Roots: f.Pool()})
	return err == nil
}

func TestLoadFollowsTheFileAndKeepsTheDirectories(t *testing.T) {
	old, next, public := catest.New(t), catest.New(t), catest.New(t)
	f := &cafile.File{Path: catest.File(t, ""), Dirs: []string{"absent", filepath.Dir(catest.File(t, public.PEM))}}
	commentedOut := "# " + strings.ReplaceAll(old.PEM, "\n", "\n# ") + "\n"
	for i, text := range []string{old.PEM, old.PEM + old.KeyPEM + next.PEM, next.PEM, commentedOut + next.PEM} {
		catest.Write(t, f.Path, text)
		if changed, err := f.Load(); !changed || err != nil {
			t.Fatalf("text %d: got %v, %v", i, changed, err)
		}
		if trusts(f, old) != (i < 2) || trusts(f, next) != (i > 0) || !trusts(f, public) {
			t.Errorf("text %d: old %v, next %v, public %v", i, trusts(f, old), trusts(f, next), trusts(f, public))
		}
		pool := f.Pool()
		if changed, err := f.Load(); changed || err != nil || f.Pool() != pool {
			t.Errorf("text %d, unchanged: got %v, %v", i, changed, err)
		}
	}
}

func TestInvalidFileKeepsThePreviousAuthorities(t *testing.T) {
	old, next := catest.New(t), catest.New(t)
	f := &cafile.File{Path: catest.File(t, ""), Dirs: []string{filepath.Dir(catest.File(t, catest.New(t).PEM))}}
	if _, err := f.Load(); err == nil || f.Pool() != nil {
		t.Errorf("an empty file at the start: got %v", err)
	}
	catest.Write(t, f.Path, old.PEM)
	if _, err := f.Load(); err != nil {
		t.Fatal(err)
	}
	wantKept := func(name string) {
		t.Helper()
		if _, err := f.Load(); err == nil || !strings.Contains(err.Error(), f.Path) || !trusts(f, old) || trusts(f, next) {
			t.Errorf("%s: got %v", name, err)
		}
	}
	for name, text := range map[string]string{
		"empty":          "",
		"only a key":     next.KeyPEM,
		"half written":   next.PEM + old.PEM[:100],
		"a missing line": next.PEM + strings.Join(slices.Delete(strings.Split(old.PEM, "\n"), 2, 3), "\n"),
		"indented":       next.PEM + "  " + old.PEM,
	} {
		catest.Write(t, f.Path, text)
		wantKept(name)
	}
	_ = os.Remove(f.Path)
	wantKept("removed")
}
