package transcripts

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"sync"

	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// peerListPath lists only the sessions of the node that serves it. It takes user_id, cursor and limit, and its
// pages may have other users' sessions too.
const peerListPath = "/internal/websocket/sessions"

// Sizes of a page.
const (
	defaultSessions = 50
	maxSessions     = 200
)

// SessionPage is the body of GET /websocket/sessions.
type SessionPage struct {
	Sessions   []session `json:"sessions"`
	NextCursor string    `json:"next_cursor,omitempty"`
	// Unreachable names the members whose sessions the page lacks.
	Unreachable []string `json:"unreachable,omitempty"`
}

// pageFunc returns the page of sessions that starts after a cursor.
type pageFunc func(ctx context.Context, cursor string, limit int) (SessionPage, error)

// list serves GET /websocket/sessions.
func (rd *Reader) list(w http.ResponseWriter, r *http.Request) {
	params, err := paramsOf(r, "limit", "cursor", "user_id", "host", "scope")
	var user string
	var scope fanout.Scope
	if err == nil {
		user, err = userOf(r, params)
	}
	if err == nil {
		scope, err = scopeOf(r, params, defaultScope(user))
	}
	switch {
	case err != nil:
		rejectRequest(w, err)
	case user != "":
		rd.writePage(w, r, params, rd.userPage(userRequest{User: user, Host: params.Get("host"), Scope: scope}))
	case params.Has("host"):
		rejectRequest(w, fmt.Errorf("host requires user_id, got only the host %.64q", params.Get("host")))
	case scope == fanout.Fleet:
		rejectRequest(w, errors.New("scope must be node or region without user_id, got fleet"))
	default:
		rd.writePage(w, r, params, rd.pagesOf(scope, ""))
	}
}

// defaultScope returns the scope of a list that names none. One user's sessions may be in any region.
func defaultScope(user string) fanout.Scope {
	if user != "" {
		return fanout.Fleet
	}
	return fanout.Region
}

func (rd *Reader) listForPeer(w http.ResponseWriter, r *http.Request) {
	rd.writePage(w, r, r.URL.Query(), rd.pagesOf(fanout.Node, r.URL.Query().Get("user_id")))
}

// pagesOf returns the sessions of this node, or else of its cluster. With a user, it may omit those of other users.
func (rd *Reader) pagesOf(scope fanout.Scope, user string) pageFunc {
	return func(ctx context.Context, cursor string, limit int) (SessionPage, error) {
		page, err := rd.localPage(ctx, user, cursor, limit)
		page.Unreachable = append(page.Unreachable, rd.membersWithDisks(scope)...)
		if err != nil || rd.Peers == nil || scope == fanout.Node {
			return page, err
		}
		params := url.Values{"user_id": {user}, "cursor": {cursor}, "limit": {strconv.Itoa(limit)}}
		return merge(append(rd.peerPages(ctx, params), page), limit), nil
	}
}

// writePage responds with the page that the parameters select.
func (rd *Reader) writePage(w http.ResponseWriter, r *http.Request, params url.Values, read pageFunc) {
	limit, err := limitOf(params, maxSessions)
	if err != nil {
		rejectRequest(w, err)
		return
	}
	switch page, err := read(r.Context(), params.Get("cursor"), cmp.Or(limit, defaultSessions)); {
	case errors.Is(err, transcript.ErrListCursor):
		httpjson.Error(w, http.StatusBadRequest, fmt.Sprintf("%v, got %.80q", err, params.Get("cursor")))
	case err != nil:
		rd.storeFailed(w, r, err)
	default:
		httpjson.Write(w, http.StatusOK, page)
	}
}

// localPage lists this node's catalog.
func (rd *Reader) localPage(ctx context.Context, user, cursor string, limit int) (page SessionPage, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if rd.unsettled() != nil {
		page.Unreachable = []string{rd.SelfID}
	}
	var found []transcript.Summary
	if user != "" {
		found, page.NextCursor, err = rd.Catalog.ListUser(ctx, user, cursor, limit)
	} else {
		if rd.Migrating != nil && rd.Migrating() {
			page.Unreachable = []string{"this node's disk"}
		}
		found, page.NextCursor, err = rd.Catalog.List(ctx, cursor, limit)
	}
	page.Sessions = make([]session, len(found))
	for i, s := range found {
		page.Sessions[i] = rd.sessionOf(s)
	}
	return page, err
}

// peerPages asks all other members at once for their part of the page.
func (rd *Reader) peerPages(ctx context.Context, params url.Values) []SessionPage {
	limited, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	ids, path := rd.Peers.PeerIDs(), peerListPath+"?"+params.Encode()
	pages := make([]SessionPage, len(ids))
	var asking sync.WaitGroup
	for i, id := range ids {
		asking.Go(func() {
			body, err := rd.Peers.Post(limited, id, path, nil)
			if err == nil {
				err = json.Unmarshal(body, &pages[i])
			}
			if err != nil && slices.Contains(rd.Peers.TranscriptHolders([]string{id}), id) {
				rd.warn(ctx, fmt.Errorf("member %s: %w", id, err))
				pages[i] = SessionPage{Unreachable: []string{id}}
			}
		})
	}
	asking.Wait()
	return pages
}

// merge joins pages that start at the same key. The result ends at the lowest of their cursors or earlier, so it skips nothing.
// Transcripts of one session on several members stay on one page, even if that exceeds the limit.
func merge(pages []SessionPage, limit int) SessionPage {
	all := SessionPage{Sessions: []session{}}
	endAt := func(key string) {
		if key != "" && (all.NextCursor == "" || key < all.NextCursor) {
			all.NextCursor = key
		}
	}
	for _, p := range pages {
		all.Sessions, all.Unreachable = append(all.Sessions, p.Sessions...), append(all.Unreachable, p.Unreachable...)
		endAt(p.NextCursor)
	}
	slices.SortFunc(all.Sessions, func(a, b session) int { return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(b.Epoch, a.Epoch)) })
	if len(all.Sessions) > limit {
		endAt(all.Sessions[limit-1].Key)
	}
	all.Sessions = slices.DeleteFunc(all.Sessions, func(s session) bool { return all.NextCursor != "" && s.Key > all.NextCursor })
	return all
}
