package backup

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"testing/fstest"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// longName needs an extended tar header.
var longName = "l8-trust/" + strings.Repeat("a", 120) + ".json"

func newHandler(t *testing.T, store string) *Handler {
	files := fstest.MapFS{
		store: {Data: []byte("the jobs")}, "websocket/1.log": {Data: []byte("transcripts")}, L8Key: {Data: []byte("the key")}, longName: {},
	}
	return &Handler{
		FS: vfs.Default, Dir: filepath.Join(t.TempDir(), "staging"), NodeID: "a", Shutdown: t.Context(), Logger: slog.New(slog.DiscardHandler),
		Checkpoint: func(_ context.Context, dir string) error { return os.CopyFS(dir, files) },
	}
}

func get(h *Handler) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/backup", nil))
	return w
}

func restore(raw []byte, dir string, inspected error) error {
	r, err := NewReader(bytes.NewReader(raw))
	if err != nil {
		return err
	}
	return r.Restore(filepath.Join(dir, "db"), func(string) error { return inspected })
}

// contents returns the files under dir, which must all be private.
func contents(t *testing.T, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		if info, _ := d.Info(); info.Mode()&0o077 != 0 {
			t.Errorf("%s has the mode %v", name, info.Mode())
		}
		if raw, err := os.ReadFile(filepath.Join(dir, name)); err == nil {
			files[name] = string(raw)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func wantEmpty(t *testing.T, dir string) {
	t.Helper()
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("left %v, %v", left, err)
	}
}

func TestRestorePutsFilesWhereTheNodeFindsThem(t *testing.T) {
	for store, want := range map[string]map[string]string{
		"store/1.sst": {"db/1.sst": "the jobs", "db/websocket/1.log": "transcripts", L8Key: "the key", longName: ""},
		"store":       {"db": "the jobs", "db-websocket/1.log": "transcripts", L8Key: "the key", longName: ""},
	} {
		h, dir := newHandler(t, store), t.TempDir()
		w := get(h)
		if got := w.Header().Get("Content-Length"); got != strconv.Itoa(w.Body.Len()) {
			t.Errorf("Content-Length is %s for %d bytes", got, w.Body.Len())
		}
		wantEmpty(t, filepath.Dir(h.Dir))
		if err := restore(w.Body.Bytes(), dir, nil); err != nil || !maps.Equal(contents(t, dir), want) {
			t.Errorf("restored %v, %v", contents(t, dir), err)
		}
	}
}

func TestRestoreReplacesNothing(t *testing.T) {
	raw := get(newHandler(t, "store")).Body.Bytes()
	for _, name := range []string{"db", "db-wal", "db-websocket", "db-restore-staging", L8Key} {
		dir := t.TempDir()
		os.WriteFile(filepath.Join(dir, name), []byte("old"), 0o600)
		if err := restore(raw, dir, nil); err == nil || !maps.Equal(contents(t, dir), map[string]string{name: "old"}) {
			t.Errorf("with %s: %v, %v", name, err, contents(t, dir))
		}
	}
	dir := t.TempDir()
	os.WriteFile(filepath.Join(dir, L8Key), []byte("the key"), 0o600)
	if err := restore(raw, dir, nil); err != nil {
		t.Errorf("beside the same key: %v", err)
	}
}

func TestDamagedBackupRestoresNothing(t *testing.T) {
	raw, dir := get(newHandler(t, "store")).Body.Bytes(), t.TempDir()
	damaged := [][]byte{[]byte("not a tar file"), append(bytes.Clone(raw[:len(raw)-1024]), raw...)}
	for _, change := range [][2]string{{"the jobs", "the jabs"}, {`"node_id": "a"`, `"node_id": "b"`}, {"  .l8-key", "  .l8-kay"}} {
		damaged = append(damaged, bytes.Replace(raw, []byte(change[0]), []byte(change[1]), 1))
	}
	for i, bad := range damaged {
		if err := restore(bad, dir, nil); !errors.Is(err, ErrDamaged) {
			t.Errorf("damage %d: %v", i, err)
		}
	}
	for size := range len(bytes.TrimRight(raw, "\x00")) {
		r, err := NewReader(bytes.NewReader(raw[:size]))
		if err == nil {
			err = r.Verify()
		}
		if !errors.Is(err, ErrDamaged) {
			t.Fatalf("cut after %d bytes: %v", size, err)
		}
	}
	if err := restore(raw, dir, io.ErrNoProgress); !errors.Is(err, io.ErrNoProgress) {
		t.Errorf("with a store that does not open: %v", err)
	}
	if err := restore(bytes.Replace(raw, []byte(`"format": 1`), []byte(`"format": 2`), 1), dir, nil); err == nil ||
		!strings.Contains(err.Error(), "use a newer version") {
		t.Errorf("with a newer format: %v", err)
	}
	wantEmpty(t, dir)
}

func TestRestoreRejectsLinksAndPathsThatEscape(t *testing.T) {
	root := t.TempDir()
	for want, headers := range map[string][]tar.Header{
		"is not allowed": {
			{Name: "../x"}, {Name: root + "/x"}, {Name: "store/../../x"}, {Name: "store/.."}, {Name: "store/a/b"}, {Name: "other"},
		},
		"want the regular file": {{Name: "store/x", Typeflag: tar.TypeSymlink, Linkname: root}},
	} {
		for _, h := range headers {
			var raw bytes.Buffer
			manifest, w := `{"format":1,"files":[{"name":"`+h.Name+`"},{"name":"store/1.sst"}]}`, tar.NewWriter(&raw)
			w.WriteHeader(&tar.Header{Name: manifestName, Size: int64(len(manifest))})
			io.WriteString(w, manifest)
			w.WriteHeader(&h)
			w.Close()
			if err := restore(raw.Bytes(), root, nil); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v", h.Name, err)
			}
		}
	}
	wantEmpty(t, root)
}

func TestOneBackupRunsAtATime(t *testing.T) {
	h := newHandler(t, "store")
	checkpoint := h.Checkpoint
	h.Checkpoint = func(ctx context.Context, dir string) error {
		err := checkpoint(ctx, dir)
		if w := get(h); w.Code != http.StatusConflict {
			t.Errorf("the second backup got %d", w.Code)
		}
		return err
	}
	for range 2 {
		if err := restore(get(h).Body.Bytes(), t.TempDir(), nil); err != nil {
			t.Error(err)
		}
	}
}

func TestShutdownAbortsABackup(t *testing.T) {
	h := newHandler(t, "store")
	shutdown, begin := context.WithCancel(t.Context())
	defer begin()
	h.Shutdown, h.Checkpoint = shutdown, func(ctx context.Context, _ string) error {
		begin()
		<-ctx.Done()
		return context.Cause(ctx)
	}
	if w := get(h); w.Code != http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), "shutting down") {
		t.Errorf("got %d %s", w.Code, w.Body)
	}
	wantEmpty(t, filepath.Dir(h.Dir))
}

func TestSaveLeavesAWholeFileOrNone(t *testing.T) {
	dir := t.TempDir()
	save := func(text string, result error) error {
		return Save(filepath.Join(dir, "b.tar"), func(w io.Writer) error {
			io.WriteString(w, text)
			return result
		})
	}
	if err := save("cut", syscall.ENOSPC); !errors.Is(err, syscall.ENOSPC) {
		t.Error(err)
	}
	wantEmpty(t, dir)
	if first, second := save("first", nil), save("second", nil); first != nil || second == nil ||
		!maps.Equal(contents(t, dir), map[string]string{"b.tar": "first"}) {
		t.Errorf("got %v, %v, %v", first, second, contents(t, dir))
	}
}
