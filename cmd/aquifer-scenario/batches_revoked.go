package main

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

const userToken = "a-user-token-of-the-scenarios"

func (r *batchRun) tokenFile() string { return filepath.Join(r.dir, "user-tokens") }

// teamRoute gives the node a slow route and one user.
func (r *batchRun) teamRoute() error {
	r.token = userToken
	r.set("AQUIFER_USER_TOKENS_FILE", r.tokenFile())
	return errors.Join(os.WriteFile(r.tokenFile(), []byte("ada="+userToken+"\n"), 0o600), r.slowRoute())
}

// revoked removes the user's token while the batch runs, and then searches a backup for the batch's API key.
func (r *batchRun) revoked() step {
	server, backup, restored := "http://"+r.members[0].Addr, filepath.Join(r.dir, "backup.tar"), filepath.Join(r.dir, "restored", "db")
	var before int
	return inOrder(
		r.create, r.model.awaitPaid(40),
		do(func() error { return os.WriteFile(r.tokenFile(), []byte("# nobody\n"), 0o600) }), r.aquifer("reload", "--server", server),
		do(func() error { before, r.token = r.model.paid(), ""; return nil }), after(10*time.Second),
		func(ctx context.Context) error {
			const oneSecond = slowCalls * int(time.Second/minLatency)
			if r.outcome.PaidAfter = r.model.paid() - before; r.outcome.PaidAfter <= oneSecond {
				return nil
			}
			r.outcome.fault("%d lines started after the revocation", r.outcome.PaidAfter)
			_, err := r.call(ctx, server+"/batches/"+r.latest.Load().ID+"/cancel", "application/json", []byte("{}"))
			return errors.Join(err, pause(ctx, 3*time.Second))
		},
		r.aquifer("backup", "--server", server, backup), r.aquifer("restore", "--db", restored, backup),
		do(func() error { return r.searchForAPIKey(filepath.Dir(restored)) }),
	)
}

func (r *batchRun) searchForAPIKey(dir string) error {
	files := os.DirFS(dir)
	return fs.WalkDir(files, ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := fs.ReadFile(files, path)
		if n := bytes.Count(data, []byte(batchAPIKey)); n > 0 {
			r.outcome.fault("the backup has the API key %d times", n)
		}
		return err
	})
}
