package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/disk/backup"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
)

// backupCommand downloads and verifies a backup of a running node.
type backupCommand struct {
	File nonEmpty `arg:"" name:"file" help:"The file to create, or - for standard output."`
	nodeFlags
}

func (c *backupCommand) Run(p *process, node *client.Client) error {
	if c.File == "-" && isTerminal(p.stdout) {
		return fail(exitUsage, "a backup is binary: redirect standard output, or name a file")
	}
	return p.interruptible(func(ctx context.Context) error {
		var m backup.Manifest
		var err error
		if c.File == "-" {
			m, err = c.download(ctx, node, p.stdout, p.stderr)
		} else {
			err = backup.Save(string(c.File), func(w io.Writer) (err error) {
				m, err = c.download(ctx, node, w, p.stderr)
				return err
			})
		}
		if err == nil {
			fmt.Fprintf(p.stderr, "Saved %s, %s. It holds credentials: keep it private.\n", describeBackup(m), formatSize(m.Size()))
		}
		return err
	})
}

func (c *backupCommand) download(ctx context.Context, node *client.Client, w, stderr io.Writer) (m backup.Manifest, _ error) {
	body, err := node.Backup(ctx)
	switch {
	case fault.Is(err, fault.Conflict):
		return m, fail(exitTryLater, "another backup of the node at %s is running; try again when it has ended", c.shown())
	case err != nil:
		return m, c.explain(err)
	}
	defer func() { _ = body.Close() }()
	progress := newProgressReader(ctx, io.TeeReader(body, w), stderr)
	defer progress.erase()
	r, err := backup.NewReader(progress)
	if err == nil {
		progress.total = r.Manifest.Size()
		m, err = r.Manifest, r.Verify()
	}
	if err != nil {
		return m, fmt.Errorf("the download failed: %w", err)
	}
	return m, nil
}

func describeBackup(m backup.Manifest) string {
	return fmt.Sprintf("the backup of node %s from %s", printable(m.NodeID), m.CreatedAt.Format(time.RFC3339))
}

func (*backupCommand) examples() string {
	return `Examples:
  AQUIFER_TOKEN=$ADMIN_TOKEN aquifer backup --server http://node-1:8080 node-1.tar
  aquifer backup - | gzip > node-1.tar.gz

The backup has one node's jobs, WebSocket transcripts and L8 files, with every job that was acknowledged
before it began. It holds credentials, so the node must have AQUIFER_ADMIN_TOKENS. The file appears only
when it is complete and verified, and never replaces another.

Try next: aquifer restore --db DIR node-1.tar
`
}
