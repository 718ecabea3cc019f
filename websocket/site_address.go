package websocket

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/internal/caller"
	"github.com/aquifer-fleet/aquifer/internal/network/origin"
	"github.com/aquifer-fleet/aquifer/internal/sitesession"
	"github.com/aquifer-fleet/aquifer/websocket/internal/session"
)

// ErrHostRequired, wrapped in an error of Locate or ApplyAt, means that an address lacks a host, and that its user has
// that session at several. They may be different people's. The error is not temporary.
var ErrHostRequired = errors.New("host is required, because the user has a session of this name at several hosts")

// maxOtherHosts bounds the hosts that a first transcript lists. A full list may be incomplete.
const maxOtherHosts = 16

// Locate returns the ID of the transcript that an address names.
//
// A route does not list its hosts. So the first host that uses a session takes the ID without a host, where a server
// that names none also writes. Any other host gets a transcript of its own, and each of its uses makes sure that the
// first transcript lists it. claim makes the address's host the first, if there is none yet. It is for nodes, and other
// programs cannot use it.
//
// After a partition, two hosts may each have such a first transcript. So every use of one checks its host again.
func (s *Server) Locate(ctx context.Context, a sitesession.Address, claim bool) (string, error) {
	switch {
	case a.Route == "":
		return a.ID(), nil
	case a.Host == "":
		return s.locateOnlyHost(ctx, a)
	}
	own, host := a.ID(), sitesession.HostName(a.Host)
	a.Host = ""
	first := a.ID()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var separate Applied
	var looking errgroup.Group
	looking.Go(func() (err error) {
		separate, err = s.Apply(ctx, Change{Session: own})
		return err
	})
	found, err := s.Apply(ctx, Change{Session: first})
	switch {
	case found.Host == host:
		return first, err
	case err != nil, found.Host != "" && !lacksHost(found.OtherHosts, host):
		return own, err
	}
	if err := looking.Wait(); err != nil {
		return own, err
	}
	exists := separate.Epoch != 0
	switch {
	case exists && found.Epoch != 0 && lacksHost(found.OtherHosts, host):
		_, _ = s.Apply(ctx, Change{Session: first, OtherHost: host}) // a full store must not keep the session closed
		return own, nil
	case exists, !claim && found.Host != "":
		return own, nil
	case !claim:
		return first, nil
	}
	found, err = s.Apply(ctx, Change{Session: first, Host: host, OtherHost: host})
	if found.Host == host {
		return first, err
	}
	return own, err
}

// lacksHost reports whether a host must be added to a first transcript's list.
func lacksHost(others []string, host string) bool {
	return len(others) < maxOtherHosts && !slices.Contains(others, host)
}

// locateOnlyHost is Locate for a site's address without a host. A listed host counts only while it has a transcript.
func (s *Server) locateOnlyHost(ctx context.Context, a sitesession.Address) (string, error) {
	id := a.ID()
	first, err := s.Apply(ctx, Change{Session: id})
	if err != nil {
		return id, err
	}
	var hosts []string
	others := first.OtherHosts
	if host, retired := strings.CutPrefix(first.Host, RetiredPrefix); retired {
		others = append(others, host)
	} else if host != "" {
		hosts = append(hosts, host)
	}
	for _, a.Host = range slices.Compact(slices.Sorted(slices.Values(others))) {
		if len(hosts) > 1 {
			break
		}
		other, err := s.Apply(ctx, Change{Session: a.ID()})
		if err != nil {
			return id, err
		}
		if other.Epoch != 0 && !slices.Contains(hosts, a.Host) {
			id = a.ID()
			hosts = append(hosts, a.Host)
		}
	}
	switch {
	case len(hosts) < 2 && len(first.OtherHosts) < maxOtherHosts:
		return id, nil
	case len(hosts) < 2, caller.User(ctx) != "": // a user token must not learn the hosts of other people
		return id, ErrHostRequired
	}
	return id, fmt.Errorf("%w, such as %s and %s", ErrHostRequired, hosts[0], hosts[1])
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
	if page := r.Header.Get("Origin"); !s.allowsSiteOrigin(page, q.site.Address.Host) {
		return reject(http.StatusForbidden, fmt.Sprintf(
			"Origin must be the site's own or in AQUIFER_WS_ALLOWED_ORIGINS at session_path, got %.128q", page))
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
func (s *Server) allowsSiteOrigin(page, host string) bool {
	u, err := url.Parse(page)
	own := err == nil && u.Host != "" && (origin.Equal(u.Host, host) || strings.EqualFold(u.Hostname(), host))
	listed := slices.ContainsFunc(s.cfg.AllowedOrigins, func(a string) bool { return strings.EqualFold(a, page) })
	return page == "" || own || listed
}

// SessionBeside returns the session that takes the entries of a transcript, if its own has another transcript too. Each
// has some Connections. The transcripts of two hosts are different people's, so this one then becomes its host's own.
// It is for nodes, and other programs cannot use it.
func SessionBeside(id, connections, otherConnections string) string {
	host, _ := session.HostsOf(connections)
	other, _ := session.HostsOf(otherConnections)
	if host == "" || other == "" || host == other {
		return id
	}
	a := sitesession.AddressOf(id)
	a.Host = strings.TrimPrefix(host, RetiredPrefix)
	return a.ID()
}
