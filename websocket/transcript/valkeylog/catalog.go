package valkeylog

import (
	"context"
	_ "embed"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/valkey-io/valkey-go"
	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

//go:embed stat.lua
var statLua string

// One List sends at most maxScans SCAN commands, each of which examines about maxScanCount keys of any kind.
const (
	maxScans     = 32
	maxScanCount = 1024
)

// maxStats is how many transcripts are described at once. The appends on the connection wait behind them.
const maxStats = 128

var globEscaper = strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`, `[`, `\[`)

// Stat implements transcript.Catalog.
func (s *Store) Stat(ctx context.Context, key transcript.Key) (transcript.Summary, error) {
	summary, _, err := s.describe(ctx, key)
	return summary, err
}

// describe also reports whether the transcript would outlive its entry in the index of users.
func (s *Store) describe(ctx context.Context, key transcript.Key) (_ transcript.Summary, unindexed bool, _ error) {
	reply, _, err := s.do(ctx, call{s.stat, s.keysOf(key), []string{decimal(time.Now().UnixMilli())}, openAttempts})
	if err != nil {
		return transcript.Summary{}, false, fmt.Errorf("describe transcript: %w", err)
	}
	if len(reply) == 0 {
		return transcript.Summary{}, false, nil
	}
	var d decoder
	reply = d.exactly(7, reply)
	unindexed = d.number(reply[6]) > 0
	expires := time.Now().Add(time.Duration(d.number(reply[3])) * time.Millisecond)
	updated := expires.Add(-s.cfg.Retention.TTL - time.Duration(d.number(reply[4]))*time.Millisecond)
	if recorded := d.number(reply[5]); recorded != 0 {
		updated = time.UnixMilli(int64(recorded))
	}
	summary := transcript.Summary{
		Bounds: d.bounds(reply[0]), Key: key, Session: d.text(reply[1]), Updated: updated, Expires: expires,
	}
	if sealed := d.text(reply[2]); sealed != "" {
		id, _ := cipher{s.ring, key}.open(fieldSession, sealed) // without its key, the transcript is still listed
		summary.Session = string(id)
	}
	return summary, unindexed, d.err
}

// ReadKey implements transcript.Catalog.
func (s *Store) ReadKey(ctx context.Context, key transcript.Key, after protocol.Cursor, limit int) (transcript.Page, error) {
	args := []string{unsigned(after.Epoch), unsigned(after.Seq), strconv.Itoa(limit), strconv.Itoa(transcript.PageBytes)}
	reply, _, err := s.do(ctx, call{script: s.read, keys: s.keysOf(key), args: args})
	if err != nil {
		return transcript.Page{}, fmt.Errorf("read transcript: %w", err)
	}
	return decodePage(reply, cipher{s.ring, key})
}

// List implements transcript.Catalog with SCAN, which needs no index. A Valkey Cluster is scanned one primary after another.
func (s *Store) List(ctx context.Context, cursor string, limit int) (page []transcript.Summary, next string, err error) {
	var from position
	if cursor != "" {
		number, server, found := strings.Cut(cursor, "-")
		if from.cursor, err = strconv.ParseUint(number, 10, 64); err != nil || !found {
			return nil, "", transcript.ErrListCursor
		}
		from.server = server
	}
	found, err := s.scanPage(ctx, from, limit)
	if err != nil {
		return nil, "", fmt.Errorf("list transcripts: %w", err)
	}
	if !found.done {
		next = unsigned(found.next.cursor) + "-" + found.next.server
	}
	page, err = s.statAll(ctx, found.keys)
	return page, next, err
}

// statAll describes those of some transcripts that exist.
func (s *Store) statAll(ctx context.Context, keys []transcript.Key) ([]transcript.Summary, error) {
	all := make([]transcript.Summary, len(keys))
	err := inParallel(ctx, len(keys), func(ctx context.Context, i int) (err error) {
		all[i], err = s.Stat(ctx, keys[i])
		return err
	})
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(all, func(t transcript.Summary) bool { return t.Epoch == 0 }), nil
}

// inParallel calls f for each number below n, until one call fails.
func inParallel(ctx context.Context, n int, f func(ctx context.Context, i int) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(maxStats)
	for i := range n {
		group.Go(func() error { return f(ctx, i) })
	}
	return group.Wait()
}

// Finder returns the operations with which a node finds transcripts for other regions. Other programs cannot use them.
func (s *Store) Finder() transcriptmove.Finder { return finder{s} }

type finder struct{ store *Store }

// Find implements transcriptmove.Finder.
func (f finder) Find(ctx context.Context, keys []transcript.Key) (copies []transcriptmove.Copy, _ error) {
	found, err := f.store.statAll(ctx, keys)
	for _, t := range found {
		version := transcriptmove.Version{Epoch: t.Epoch, Updated: t.Updated.UnixMilli(), HasMessages: t.Newest > 0}
		copies = append(copies, transcriptmove.Copy{Version: version, Key: t.Key})
	}
	return copies, err
}

// List implements transcriptmove.Finder. It sets only the keys.
func (f finder) List(ctx context.Context) (all []transcriptmove.Copy, err error) {
	for page := (scanned{}); !page.done && err == nil; {
		page, err = f.store.scanPage(ctx, page.next, maxScans*maxScanCount)
		for _, key := range page.keys {
			all = append(all, transcriptmove.Copy{Key: key})
		}
	}
	return all, err
}

// position is a SCAN cursor on a server. The zero position is the start.
type position struct {
	server string
	cursor uint64
}

// scanned is the result of one or more SCAN commands.
type scanned struct {
	keys []transcript.Key
	next position
	done bool
}

// scanPage collects up to limit keys. A SCAN cannot be resumed halfway, so one that finds too many is repeated with a lower count.
func (s *Store) scanPage(ctx context.Context, from position, limit int) (scanned, error) {
	page, count := scanned{next: from}, int64(maxScanCount)
	for i := 0; i < maxScans && !page.done && len(page.keys) < limit; i++ {
		at, n := page.next, count
		step, err := link.Do(ctx, s.cfg.Link, func(ctx context.Context, c valkey.Client) (scanned, error) { return s.scan(ctx, c, at, n) })
		switch fits := len(page.keys)+len(step.keys) <= limit; {
		case err != nil:
			return page, err
		case !fits && count > 1:
			count /= 4
		case !fits && len(page.keys) > 0:
			return page, nil
		default:
			page = scanned{append(page.keys, step.keys...), step.next, step.done}
		}
	}
	return page, nil
}

// scan sends one SCAN for the heads of transcripts.
func (s *Store) scan(ctx context.Context, client valkey.Client, at position, count int64) (step scanned, err error) {
	servers := client.Nodes()
	names := slices.Sorted(maps.Keys(servers))
	i, known := slices.BinarySearch(names, at.server)
	switch {
	case len(names) == 1:
		i = 0 // the node that returned the cursor may know the server by another name
	case i == len(names):
		return scanned{done: true}, nil
	case !known:
		at.cursor = 0 // the listing starts, or the cursor's server was replaced
	}
	server := servers[names[i]]
	replica := false
	if len(names) > 1 {
		replica, err = isReplica(ctx, server)
	}
	if err == nil && !replica {
		step, err = s.scanServer(ctx, server, at.cursor, count)
	}
	if step.next.cursor == 0 {
		i++
	}
	if step.done = i == len(names); !step.done {
		step.next.server = names[i]
	}
	return step, err
}

// scanServer sends one SCAN to a server. It sets only the keys and the next cursor.
func (s *Store) scanServer(ctx context.Context, server valkey.Client, cursor uint64, count int64) (step scanned, err error) {
	before := s.cfg.Prefix + "{" + s.cfg.Prefix
	command := server.B().Scan().Cursor(cursor).Match(globEscaper.Replace(before) + "*}:*head").Count(count).Build()
	found, err := server.Do(ctx, command).AsScanEntry()
	for _, name := range found.Elements {
		text, _, _ := strings.Cut(strings.TrimPrefix(name, before), "}")
		if key, err := transcript.ParseKey(text); err == nil {
			step.keys = append(step.keys, key)
		}
	}
	step.next.cursor = found.Cursor
	return step, err
}

// isReplica uses HELLO, which every user may send, unlike ROLE and INFO.
func isReplica(ctx context.Context, server valkey.Client) (bool, error) {
	hello, err := server.Do(ctx, server.B().Hello().Build()).AsMap()
	if err != nil {
		return false, err
	}
	field := hello["role"]
	role, err := field.ToString()
	return role == "replica", err
}
