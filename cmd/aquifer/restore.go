package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/disk/backup"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/pebblestore"
	"github.com/aquifer-fleet/aquifer/node/store/sqlitestore"
)

// restoreCommand creates a node's files from a backup.
type restoreCommand struct {
	File nonEmpty `arg:"" name:"file" help:"The backup, or - for standard input."`
	DB   nonEmpty `required:"" env:"DB_PATH" placeholder:"PATH" help:"Where to create the job store. The path must not exist."`
}

func (c *restoreCommand) Run(p *process) error {
	in, err := p.open(string(c.File))
	if err != nil {
		return fail(exitUsage, "%w", err)
	}
	defer in.Close()
	return p.interruptible(func(ctx context.Context) error {
		progress := newProgressReader(ctx, in, p.stderr)
		r, err := backup.NewReader(progress)
		var work unfinishedWork
		if err == nil {
			progress.total = r.Manifest.Size()
			err = r.Restore(string(c.DB), func(path string) error {
				progress.erase()
				return work.list(ctx, path, r.Manifest.SQLite(), p.stdout)
			})
		}
		progress.erase()
		if err != nil {
			return fmt.Errorf("restore %s: %w", c.File, err)
		}
		fmt.Fprintf(p.stderr, "Restored %s to %s.\nUnfinished in it: %s and %s. They run when the node starts, even if they have run since.\n"+
			"Start the node under its old ID, and only if the original is gone.\n",
			describeBackup(r.Manifest), c.DB, plural(work.jobs, "job"), plural(work.webhooks, "webhook"))
		return nil
	})
}

// unfinishedWork counts what a node repeats if it has done it since the backup.
type unfinishedWork struct{ jobs, webhooks int }

// list opens the store at path, and prints a line for each unfinished job and pending webhook.
func (u *unfinishedWork) list(ctx context.Context, path string, sqlite bool, w io.Writer) (err error) {
	s, err := openRestored(ctx, path, sqlite)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	out := bufio.NewWriter(w)
	for id, err := range s.Left(ctx) {
		if err != nil {
			return err
		}
		j, err := s.Get(ctx, id)
		kind, count := "job", &u.jobs
		switch {
		case errors.Is(err, store.ErrNotFound), errors.Is(err, store.ErrCorrupt): // the node skips it too
			continue
		case err != nil:
			return err
		case j.State.Phase().Ended():
			kind, count = "webhook", &u.webhooks
		}
		*count++
		fmt.Fprintf(out, "%s\t%s\t%s\n", id, kind, printable(j.Job.Request.UserID))
	}
	return out.Flush()
}

func openRestored(ctx context.Context, path string, sqlite bool) (store.Store, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute) // on a full disk, Pebble waits for space
	defer cancel()
	if sqlite {
		return sqlitestore.Open(ctx, sqlitestore.Options{Path: path})
	}
	return pebblestore.Open(ctx, pebblestore.Options{Dir: path})
}

func (*restoreCommand) examples() string {
	return `Examples:
  aquifer restore --db /data/aquifer.db node-1.tar > may-repeat.tsv
  gunzip < node-1.tar.gz | aquifer restore --db /data/aquifer.db -

Run it as the node's user, while the node is stopped. It verifies the whole backup first, and replaces no
file. Each line of the output is work that may run again: a job ID, "job" or "webhook", and the user.

It refuses a damaged file, and a directory whose .l8-key differs from the backup's. The path must not
exist, so it cannot be a mount point. The store is of the same kind as the one that was backed up.

Try next: aquifer --db /data/aquifer.db
`
}
