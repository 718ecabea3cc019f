package storage_test

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestOnlyTheOwnerCanReadTheNodesFiles(t *testing.T) {
	for _, backend := range []string{"pebble", "sqlite"} {
		t.Run("new "+backend, func(t *testing.T) { checkFileModes(t, backend, t.TempDir()) })
		t.Run("existing "+backend, func(t *testing.T) {
			dir := unzip(t, filepath.Join(fixturesV020, backend+".zip"))
			fixture.EachFile(t, dir, func(path string, mode fs.FileMode) {
				if err := os.Chmod(path, mode|0o044); err != nil {
					t.Fatal(err)
				}
			})
			checkFileModes(t, backend, dir)
		})
	}
}

// checkFileModes runs an embedded node on the real disk, records a transcript, and checks the files while the node runs.
func checkFileModes(t *testing.T, backend, dir string) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		cfg := node.DefaultConfig()
		cfg.Auth.TrustedNetworks = []string{"0.0.0.0/0"}
		cfg.Listen, cfg.StoreBackend, cfg.DBPath, cfg.MemoryLimitMB = ":80", backend, filepath.Join(dir, "aquifer.db"), 0
		process := f.Net.Machine("one.test").Process()
		n, err := node.New(cfg, node.Deps{Listen: process.Listen, Dial: process.Dial, LookupIP: f.Net.LookupIP})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- n.Run(ctx) }()
		time.Sleep(time.Second)
		client, _ := fixture.NewWSStage(t, f).Open("http://one.test", "session_id=new")
		client.Command("c1")
		client.Expect("command_recorded c1")

		files := 0
		fixture.EachFile(t, dir, func(path string, mode fs.FileMode) {
			if files++; mode&0o077 != 0 {
				t.Errorf("%s has mode %v", path, mode)
			}
		})
		if cancel(); files < 10 {
			t.Errorf("the node wrote only %d files", files)
		}
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}
