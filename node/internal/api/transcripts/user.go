package transcripts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/internal/sitesession"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/websocket"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

const (
	// peerUserPath serves a userRequest.
	peerUserPath = "/internal/websocket/user"
	// userTimeout limits another region's pass over all its sessions.
	userTimeout = 5 * time.Minute
	// maxDeletions is how many transcripts are deleted at once.
	maxDeletions = 16
)

// userRequest is about one user's sessions in a scope, and is its own response.
type userRequest struct {
	User string
	// Host, if it is not empty, selects only the sessions of that site.
	Host  string
	Scope fanout.Scope
	// Delete deletes them all, and CountJobs only counts this node's PendingJobs and Unattributed.
	// Otherwise Sessions gets those after the key After, at most one more than Limit.
	// With a Limit, the response's Hosts and Unattributed may be incomplete.
	Delete, CountJobs bool
	After             string
	Limit             int

	Sessions                           []session
	Deleted, Unattributed, PendingJobs int
	Unreachable                        []string
	// Hosts has those of the user's sessions, by route.
	Hosts map[string][]string
}

// userPage returns the pages of a user's sessions. Its cursor is the last key, so it reveals no other user's.
func (rd *Reader) userPage(q userRequest) pageFunc {
	return func(ctx context.Context, cursor string, limit int) (SessionPage, error) {
		if _, err := transcript.ParseKey(cursor); err != nil && cursor != "" {
			return SessionPage{}, transcript.ErrListCursor
		}
		q.After = cursor
		q.Limit = limit
		all, err := rd.ofUser(ctx, q)
		return merge([]SessionPage{{Sessions: all.Sessions, Unreachable: all.Unreachable}}, limit), err
	}
}

// SessionsOf returns the longest first page of a user's sessions in the fleet. The text of its error is for a client.
func (rd *Reader) SessionsOf(ctx context.Context, user string) (SessionPage, error) {
	page, err := rd.userPage(userRequest{User: user, Scope: fanout.Fleet})(ctx, "", maxSessions)
	if err != nil {
		rd.warn(ctx, err)
		return SessionPage{}, errors.New(storeFailure)
	}
	return page, nil
}

// deleteOfUser serves DELETE /websocket/sessions.
func (rd *Reader) deleteOfUser(w http.ResponseWriter, r *http.Request) {
	params, err := paramsOf(r, "user_id", "host", "scope")
	q := userRequest{User: params.Get("user_id"), Host: params.Get("host")}
	if err == nil && q.User == "" {
		err = errors.New("user_id is required")
	}
	if err == nil {
		q.Scope, err = scopeOf(r, params, fanout.Fleet)
	}
	if err == nil && q.Host == "" {
		err = rd.checkOneHost(r.Context(), q)
	}
	if err != nil {
		rejectRequest(w, err)
		return
	}
	q.Delete = true
	done, err := rd.ofUser(r.Context(), q)
	if done.Deleted > 0 {
		rd.Logger.InfoContext(r.Context(), "a user's transcripts deleted", "deleted", done.Deleted)
	}
	body := struct {
		Deleted      int      `json:"deleted"`
		Unattributed int      `json:"unattributed,omitzero"`
		PendingJobs  int      `json:"pending_jobs,omitzero"`
		OtherRegions []string `json:"other_regions,omitempty"`
	}{Deleted: done.Deleted, Unattributed: done.Unattributed, PendingJobs: done.PendingJobs}
	if q.Scope != fanout.Fleet {
		body.OtherRegions = rd.Fleet.OtherRegions()
	}
	switch {
	case err != nil:
		rd.storeFailed(w, r, err)
	case len(done.Unreachable) > 0:
		writeTemporary(w, fmt.Errorf("deleted %d sessions, but others may remain on nodes that are unavailable or are "+
			"moving them: %s", done.Deleted, strings.Join(done.Unreachable, ", ")))
	default:
		httpjson.Write(w, http.StatusOK, body)
	}
}

// checkOneHost returns an error if a route has the user's ID at several hosts, where it may stand for different people.
func (rd *Reader) checkOneHost(ctx context.Context, q userRequest) error {
	found, err := rd.ofUser(ctx, q)
	if err != nil {
		rd.warn(ctx, err)
		return &statusError{http.StatusServiceUnavailable, storeFailure}
	}
	for _, route := range slices.Sorted(maps.Keys(found.Hosts)) {
		if hosts := found.Hosts[route]; len(hosts) > 1 {
			return &statusError{http.StatusConflict, fmt.Sprintf("host is required, because the route %s has this user's "+
				"sessions at %.500s, whose users may be different people", route, strings.Join(hosts, ", "))}
		}
	}
	return nil
}

func (q *userRequest) addHosts(route string, hosts ...string) {
	if q.Hosts == nil {
		q.Hosts = make(map[string][]string)
	}
	q.Hosts[route] = union(q.Hosts[route], hosts)
}

func union(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

// addSession adds one of the user's sessions to done, if the request selects it. The transcript of a site's first host
// has that host in its state, and not in its ID.
func (rd *Reader) addSession(ctx context.Context, q userRequest, s session, done *userRequest) {
	if s.Key <= q.After {
		return
	}
	if s.Route != "" && s.Host == "" {
		id := sitesession.Address{Route: s.Route, User: s.UserID, Name: s.SessionID}.ID()
		state, err := rd.Server.Apply(ctx, websocket.Change{Session: id})
		if err != nil {
			done.Unreachable = union(done.Unreachable, []string{cmp.Or(s.Node, s.Region, "this node")})
			return
		}
		s.Host = strings.TrimPrefix(state.Host, websocket.RetiredPrefix)
	}
	if s.Host != "" {
		done.addHosts(s.Route, s.Host)
	}
	if q.Host == "" || sitesession.HostName(q.Host) == s.Host {
		done.Sessions = append(done.Sessions, s)
	}
}

func (rd *Reader) userForPeer(w http.ResponseWriter, r *http.Request) {
	exchange.Serve(w, r, func(q userRequest) (userRequest, error) {
		if q.CountJobs {
			return rd.countHere(r.Context(), q.User, rd.Peers != nil)
		}
		return rd.inRegion(r.Context(), q)
	})
}

// ofUser serves a request in its whole scope.
func (rd *Reader) ofUser(ctx context.Context, q userRequest) (total userRequest, _ error) {
	result, err := fanout.Ask(ctx, rd.Fleet, fanout.Request[userRequest]{
		Scope: q.Scope, Timeout: userTimeout, Results: true,
		Self: func(ctx context.Context) (userRequest, error) { return rd.inRegion(ctx, q) },
		Region: func(ctx context.Context, name string) (userRequest, error) {
			return exchange.Send(ctx, rd.OtherRegions, name, peerUserPath, q)
		},
	})
	total.Unreachable = fanout.Names(result.Missing)
	for _, part := range result.All() {
		total.Sessions = append(total.Sessions, part.Sessions...)
		total.Deleted += part.Deleted
		total.Unattributed += part.Unattributed
		total.PendingJobs += part.PendingJobs
		total.Unreachable = union(total.Unreachable, part.Unreachable)
		for route, hosts := range part.Hosts {
			total.addHosts(route, hosts...)
		}
	}
	total.Sessions = distinct(total.Sessions) // regions may share a store
	return total, err
}

// distinct sorts sessions by their keys, and drops repeats.
func distinct(all []session) []session {
	slices.SortStableFunc(all, func(a, b session) int { return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(b.Epoch, a.Epoch)) })
	return slices.CompactFunc(all, func(a, b session) bool { return a.Key == b.Key && a.Epoch == b.Epoch })
}

// inRegion serves a request in this region, or only at this node.
func (rd *Reader) inRegion(ctx context.Context, q userRequest) (done userRequest, _ error) {
	if q.Scope == fanout.Fleet {
		q.Scope = fanout.Region
	}
	if q.Delete { // first, because a job that ends meanwhile writes a session that the pass may miss
		if err := rd.countUncovered(ctx, q, &done); err != nil {
			return done, err
		}
	}
	for cursor, first := "", true; first || cursor != ""; first = false {
		page, err := rd.pagesOf(q.Scope, q.User)(ctx, cursor, maxSessions)
		if err != nil {
			return done, err
		}
		for _, s := range page.Sessions {
			switch s.UserID {
			case "": // the store has no index yet
				done.Unattributed++
			case q.User:
				rd.addSession(ctx, q, s, &done)
			}
		}
		done.Unreachable = union(done.Unreachable, page.Unreachable)
		cursor = page.NextCursor
		if _, err := transcript.ParseKey(cursor); err == nil && q.Limit > 0 { // the pages are in the order of the keys
			cursor = max(cursor, q.After)
			if done.Sessions = distinct(done.Sessions); len(done.Sessions) > q.Limit {
				break
			}
		}
	}
	done.Sessions = distinct(done.Sessions)
	if !q.Delete {
		done.Sessions = done.Sessions[:min(len(done.Sessions), q.Limit+1)]
		return done, nil
	}
	err := rd.deleteAll(ctx, q.Scope, &done)
	return done, err
}

// countHere counts what a deletion leaves at this node. Of the nodes that share a store, only one counts its sessions.
func (rd *Reader) countHere(ctx context.Context, user string, withSessions bool) (counts userRequest, err error) {
	counts.PendingJobs, err = rd.PendingJobs(ctx, user)
	if err == nil && withSessions {
		counts.Unattributed, err = rd.Catalog.CountUnattributed(ctx)
	}
	return counts, err
}

// countUncovered adds the counts of the nodes in a request's scope to done.
func (rd *Reader) countUncovered(ctx context.Context, q userRequest, done *userRequest) error {
	result, err := fanout.Ask(ctx, rd.Fleet, fanout.Request[userRequest]{
		Scope: q.Scope, Timeout: callTimeout,
		Self: func(ctx context.Context) (userRequest, error) { return rd.countHere(ctx, q.User, true) },
		Member: func(ctx context.Context, id string) (userRequest, error) {
			return exchange.Send(ctx, rd.Fleet.Members, id, peerUserPath, userRequest{User: q.User, CountJobs: true})
		},
	})
	for _, counts := range result.All() {
		done.PendingJobs += counts.PendingJobs
		done.Unattributed += counts.Unattributed
	}
	done.Unreachable = fanout.Names(result.Missing)
	return err
}

// deleteAll deletes the Sessions of done, and replaces them with the result.
func (rd *Reader) deleteAll(ctx context.Context, scope fanout.Scope, done *userRequest) error {
	sessions := slices.CompactFunc(done.Sessions, func(a, b session) bool { return a.Key == b.Key })
	done.Sessions = nil
	if rd.Peers != nil && scope != fanout.Node {
		done.Unreachable = rd.Peers.TranscriptHolders(done.Unreachable)
	}
	var mu sync.Mutex // guards done
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(maxDeletions)
	for _, s := range sessions {
		group.Go(func() error {
			key, err := transcript.ParseKey(s.Key)
			if err != nil {
				return err
			}
			found, missed, err := rd.deleteEverywhere(ctx, key, scope)
			mu.Lock()
			defer mu.Unlock()
			if found {
				done.Deleted++
			}
			done.Unreachable = union(done.Unreachable, missed)
			return err
		})
	}
	return group.Wait()
}
