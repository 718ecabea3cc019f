package erasure

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/internal/sitesession"
	"github.com/aquifer-fleet/aquifer/websocket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// sessionParallelism is how many transcripts are read or deleted at once.
const sessionParallelism = 16

// Sessions holds the transcripts of a node. It is zero while WebSockets are disabled.
type Sessions struct {
	Catalog transcript.Catalog
	// Delete deletes a transcript, and reports whether there was one.
	Delete func(context.Context, transcript.Key) (bool, error)
	// Copies returns the copies that the node holds of other nodes' transcripts. It may be nil.
	Copies func(context.Context) ([]Sessions, error)
}

// site is a host of a route. Both are empty for a session at /websocket.
type site struct{ Route, Host string }

// each calls visit concurrently for all sessions of a user. It continues after an error of visit.
func (s Sessions) each(ctx context.Context, user string, visit func(transcript.Summary, site) error) error {
	var group errgroup.Group
	group.SetLimit(sessionParallelism)
	for cursor, more := "", s.Catalog != nil; more; more = cursor != "" {
		page, next, err := s.Catalog.ListUser(ctx, user, cursor, pageSize)
		if err != nil {
			_ = group.Wait() // the store's error is the one to report
			return err
		}
		cursor = next
		for _, t := range page {
			if transcript.UserOf(t.Session) != user {
				continue
			}
			group.Go(func() error {
				at, err := s.siteOf(ctx, t.Session)
				if err != nil {
					return err
				}
				return visit(t, at)
			})
		}
	}
	return group.Wait()
}

// siteOf returns where a session is. The transcript of a site's first host has that host in its state, not in its ID.
func (s Sessions) siteOf(ctx context.Context, session string) (site, error) {
	a := sitesession.AddressOf(session)
	if a.Route == "" || a.Host != "" {
		return site{a.Route, a.Host}, nil
	}
	page, err := s.Catalog.ReadKey(ctx, transcript.KeyOf(session), protocol.Cursor{}, 1)
	return site{a.Route, strings.TrimPrefix(websocket.HostOf(page.Connections), websocket.RetiredPrefix)}, err
}

// sitesOf returns the hosts at which a user has sessions.
func (s Sessions) sitesOf(ctx context.Context, user string) (sites []site, _ error) {
	var mu sync.Mutex // guards sites
	err := s.each(ctx, user, func(_ transcript.Summary, at site) error {
		mu.Lock()
		defer mu.Unlock()
		if at.Host != "" && !slices.Contains(sites, at) {
			sites = append(sites, at)
		}
		return nil
	})
	return sites, err
}

// lastWrite returns when a transcript started or last grew, in Unix ms. Summary.Updated also moves with its expiry.
func (s Sessions) lastWrite(ctx context.Context, t transcript.Summary) (int64, error) {
	if t.Newest < t.Oldest {
		return int64(t.Epoch), nil
	}
	page, err := s.Catalog.ReadKey(ctx, t.Key, t.At(t.Newest-1), 1)
	if err != nil || len(page.Entries) == 0 {
		return int64(max(page.Epoch, t.Epoch)), err
	}
	return page.Entries[0].RecordedAt, nil
}

// deleteSessions begins with the copies, because a takeover moves them to the node's own store.
func (e *erasure) deleteSessions(ctx context.Context) (err error) {
	var stores []Sessions
	if e.Sessions.Copies != nil {
		stores, err = e.Sessions.Copies(ctx)
	}
	for _, s := range append(stores, e.Sessions) {
		err = errors.Join(err, e.deleteFrom(ctx, s))
	}
	return err
}

// deleteFrom spares a whole transcript if its last message is too new.
func (e *erasure) deleteFrom(ctx context.Context, s Sessions) error {
	var mu sync.Mutex // guards e.removed
	return s.each(ctx, e.user.ID, func(t transcript.Summary, at site) error {
		written, err := s.lastWrite(ctx, t)
		if err != nil || !e.user.includesHost(at.Host) || !e.coversTime(written) {
			return err
		}
		found, err := s.Delete(ctx, t.Key)
		mu.Lock()
		defer mu.Unlock()
		if found && err == nil {
			e.removed.Sessions.add(t.Session)
		}
		return err
	})
}
