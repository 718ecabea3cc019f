//go:build unix

package tempdir

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
)

const prefix = "aquifer-proxy-"

// TestMain also serves as another process, which holds a lock until its input ends.
func TestMain(m *testing.M) {
	if len(os.Args) != 3 || os.Args[1] != "new" {
		m.Run()
		return
	}
	dir, err := New(os.Args[2], prefix)
	if err != nil {
		panic(err)
	}
	fmt.Fprintln(os.Stdout, dir.Path)
	io.Copy(io.Discard, os.Stdin)
	dir.Remove()
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

func startAndStop(t *testing.T, parent string) {
	t.Helper()
	dir, err := New(parent, prefix)
	must(t, err)
	must(t, dir.Remove())
	if exists(dir.Path) {
		t.Errorf("%s is left after Remove", dir.Path)
	}
}

func TestDirectoryIsRemovedOnlyAfterItsProcessIsKilled(t *testing.T) {
	parent := t.TempDir()
	other := exec.Command(os.Args[0], "new", parent)
	input, _ := other.StdinPipe()
	defer input.Close()
	output, _ := other.StdoutPipe()
	must(t, other.Start())
	dir, _, err := bufio.NewReader(output).ReadLine()
	must(t, err)

	startAndStop(t, parent)
	if !exists(string(dir)) {
		t.Fatal("the directory of a running process was removed")
	}
	must(t, other.Process.Kill())
	other.Wait()
	startAndStop(t, parent)
	if exists(string(dir)) {
		t.Error("the directory of a killed process is left")
	}
}

func TestOtherFilesStay(t *testing.T) {
	parent, elsewhere := t.TempDir(), t.TempDir()
	create := func(path string) string {
		must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		must(t, os.WriteFile(path, nil, 0o600))
		return path
	}
	link := func(target, path string) string {
		must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		must(t, os.Symlink(target, path))
		return path
	}
	in := func(path string) string { return filepath.Join(parent, prefix+path) }
	kept := map[string]string{
		"a directory without a lock":  create(in("1/data")),
		"a name that a user chose":    create(in("data/" + lockName)),
		"a permanent node's store":    create(in("8088/store/LOCK")),
		"another command's directory": create(filepath.Join(parent, "2", lockName)),
		"a link to a directory":       link(elsewhere, in("3")),
		"a link in place of the lock": link(create(filepath.Join(elsewhere, lockName)), in("4/"+lockName)),
	}
	if os.Geteuid() == 0 { // only root can give a file away
		kept["another user's directory"] = create(in("6/" + lockName))
		must(t, os.Chown(in("6"), 1, 1))
	}
	abandoned := create(in("7/" + lockName))
	link(elsewhere, in("7/link"))

	startAndStop(t, parent)
	for name, path := range kept {
		if !exists(path) {
			t.Errorf("%s was removed", name)
		}
	}
	if exists(abandoned) {
		t.Error("the abandoned directory is left")
	}
}

func TestStartsAtTheSameTimeKeepTheirDirectories(t *testing.T) {
	parent := t.TempDir()
	var starts sync.WaitGroup
	for range 8 {
		starts.Go(func() {
			for range 50 {
				dir, err := New(parent, prefix)
				if err != nil {
					t.Error(err)
					return
				}
				if !exists(filepath.Join(dir.Path, lockName)) {
					t.Errorf("%s was removed while in use", dir.Path)
				}
				dir.Remove()
			}
		})
	}
	starts.Wait()
}
