package websocket

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/internal/sitesession"
)

// Locate returns the ID of the transcript that an address names.
//
// A route does not list its hosts. So the first host that uses a session takes the ID without a host, where a server
// that names none also writes. Any other host gets a transcript of its own. claim makes the address's host the first,
// if there is none yet. It is for nodes, and other programs cannot use it.
//
// After a partition, two hosts may each have such a first transcript. So every use of one checks its host again.
func (s *Server) Locate(ctx context.Context, a sitesession.Address, claim bool) (string, error) {
	own, host := a.ID(), sitesession.HostName(a.Host)
	a.Host = ""
	first := a.ID()
	if own == first {
		return first, nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var separate Applied
	var looking errgroup.Group
	looking.Go(func() (err error) {
		separate, err = s.Apply(ctx, Change{Session: own})
		return err
	})
	found, err := s.Apply(ctx, Change{Session: first})
	if err == nil && found.Host == "" {
		if err := looking.Wait(); err != nil || separate.Epoch != 0 {
			return own, err
		}
		if !claim {
			return first, nil
		}
		found, err = s.Apply(ctx, Change{Session: first, Host: host})
	}
	if found.Host == host {
		return first, err
	}
	return own, err
}

// ApplyAt is Apply for the session at an address. It is for nodes too.
func (s *Server) ApplyAt(ctx context.Context, a sitesession.Address, c Change) (_ Applied, err error) {
	if c.Session, err = s.Locate(ctx, a, true); err != nil {
		return Applied{}, err
	}
	if c.Session != a.ID() {
		c.Host = sitesession.HostName(a.Host)
		if done, err := s.Apply(ctx, c); err != nil || done.Host == c.Host {
			return done, err
		}
		c.Session = a.ID()
		c.Host = ""
	}
	return s.Apply(ctx, c)
}

// locateSite gives a user's handshake at a session_path the transcript of its address.
func (s *Server) locateSite(r *http.Request, q *request) *rejection {
	if q.site == nil || q.site.Address.User == "" {
		return nil
	}
	if origin := r.Header.Get("Origin"); !s.allowsSiteOrigin(origin, q.site.Address.Host) {
		return reject(http.StatusForbidden, fmt.Sprintf(
			"Origin must be the site's own or in AQUIFER_WS_ALLOWED_ORIGINS at session_path, got %.128q", origin))
	}
	id, err := s.Locate(r.Context(), q.site.Address, !q.resumes() && q.window.until == nil)
	switch {
	case err == nil:
		q.session = id
		q.site.ID = id
		q.site.HostName = sitesession.HostName(q.site.Address.Host)
	case q.relay && !q.resumes(): // the page gets no history, but works
		q.storeUnusable = true
	default:
		return unavailable(err.Error())
	}
	return nil
}

// unlocated reports whether a handshake continues although locateSite has failed.
func (q request) unlocated() bool {
	return q.site != nil && q.site.Address.User != "" && q.site.ID == ""
}

// allowsSiteOrigin keeps other sites' pages from reading a session with a visitor's cookies, so "*" does not count. A
// front door may have dropped the port from host.
func (s *Server) allowsSiteOrigin(origin, host string) bool {
	u, err := url.Parse(origin)
	own := err == nil && u.Host != "" && (strings.EqualFold(u.Host, host) || strings.EqualFold(u.Hostname(), host))
	listed := slices.ContainsFunc(s.cfg.AllowedOrigins, func(allowed string) bool { return strings.EqualFold(allowed, origin) })
	return origin == "" || own || listed
}
