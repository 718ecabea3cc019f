package sockets

import (
	"context"
	"errors"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

// These methods move a transcript before they use it. Renew and MarkRead follow an Open.

// Open implements transcript.Store.
func (m *Migration) Open(ctx context.Context, session string) (transcript.State, error) {
	if err := m.arriveByID(ctx, session); err != nil {
		return transcript.State{}, err
	}
	return m.Store.Open(ctx, session)
}

// Append implements transcript.Store.
func (m *Migration) Append(ctx context.Context, session string, b transcript.Batch) (transcript.Receipt, error) {
	if err := m.arriveByID(ctx, session); err != nil {
		return transcript.Receipt{}, err
	}
	return m.Store.Append(ctx, session, b)
}

func (m *Migration) arriveByID(ctx context.Context, session string) error {
	if !m.Active() { // saves the hash
		return nil
	}
	return m.arrive(ctx, transcript.KeyOf(session))
}

// Read implements transcript.Store.
func (m *Migration) Read(ctx context.Context, session string, after protocol.Cursor, limit int) (transcript.Page, error) {
	return m.ReadKey(ctx, transcript.KeyOf(session), after, limit)
}

// ReadKey implements transcript.Catalog.
func (m *Migration) ReadKey(ctx context.Context, key transcript.Key, after protocol.Cursor, limit int) (transcript.Page, error) {
	if err := m.arrive(ctx, key); err != nil {
		return transcript.Page{}, err
	}
	return m.Store.ReadKey(ctx, key, after, limit)
}

// Stat implements transcript.Catalog. A deletion begins with it.
func (m *Migration) Stat(ctx context.Context, key transcript.Key) (transcript.Summary, error) {
	if err := m.arrive(ctx, key); err != nil {
		return transcript.Summary{}, err
	}
	return m.Store.Stat(ctx, key)
}

// ListUser implements transcript.Catalog.
func (m *Migration) ListUser(ctx context.Context, user, cursor string, limit int) ([]transcript.Summary, string, error) {
	for after, more := "", cursor == ""; more && m.Active(); more = after != "" {
		page, next, err := m.Disk.ListUser(ctx, user, after, limit)
		for i := 0; i < len(page) && err == nil; i++ {
			if transcript.UserOf(page[i].Session) == user {
				err = m.arrive(ctx, page[i].Key)
			}
		}
		if err != nil && m.Active() {
			return nil, "", err
		}
		after = next
	}
	return m.Store.ListUser(ctx, user, cursor, limit)
}

// Finder is that of the Valkey store, with the transcripts of the disk.
func (m *Migration) Finder() transcriptmove.Finder { return migrationFinder{m} }

type migrationFinder struct{ m *Migration }

// Find implements transcriptmove.Finder.
func (f migrationFinder) Find(ctx context.Context, keys []transcript.Key) ([]transcriptmove.Copy, error) {
	for _, key := range keys {
		if err := f.m.arrive(ctx, key); err != nil {
			return nil, err
		}
	}
	return f.m.Store.Finder().Find(ctx, keys)
}

// List implements transcriptmove.Finder.
func (f migrationFinder) List(ctx context.Context) ([]transcriptmove.Copy, error) {
	if f.m.Active() {
		return nil, errors.New("transcripts are moving to Valkey")
	}
	return f.m.Store.Finder().List(ctx)
}
