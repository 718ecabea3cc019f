package sitesession

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"time"
)

const (
	// LoginTimeout bounds a request for the login page, with its wait in the route's queue.
	LoginTimeout = 30 * time.Second

	maxLoginBytes = 1 << 20
)

var (
	// ErrNoLogin means that the site names no user.
	ErrNoLogin = errors.New("the visitor is not logged in")
	// ErrNoField is the ErrNoLogin of a response with status 200.
	ErrNoField = fmt.Errorf("%w: the response of login_path has no user in the field", ErrNoLogin)
	// ErrLoginPage means that the response cannot name a user, which suggests a wrong setting.
	ErrLoginPage = errors.New("login_path must return JSON with a string or a number in login_field")

	// noUser matches the JSON values with which sites describe a guest.
	noUser = regexp.MustCompile(`^(|null|false|""|"0"|-?0(\.0+)?|\{\s*\}|\[\s*\])$`)
)

// Login is a route's login_path and login_field. It is zero unless the session is named.
type Login struct {
	Path, Field string
	// User is the Hash of the field's text, or of "" for a guest. It is empty before Identify.
	User string
}

// Identify asks the site who the visitor is, and adds that user to the scope. It passes the site's new cookies to the handshake's
// response. After ErrNoLogin, the scope is that of a guest. Errors other than that and ErrLoginPage are temporary.
func (s *Site) Identify(ctx context.Context, response http.Header) error {
	user, cookies, err := s.fetchUser(ctx)
	s.Login.User, s.HasLogin = Hash(user), err == nil
	s.Scope = Hash(s.Scope, s.Login.Path, s.Login.Field, user)
	if err != nil {
		return err
	}
	if s.Address.Route != "" && s.Address.User == "" && json.Unmarshal([]byte(user), &s.Address.User) != nil {
		s.Address.User = user // a number
	}
	for _, line := range cookies {
		response.Add("Set-Cookie", line)
		renewCookie(s.Header, line)
	}
	return nil
}

// LoginEnded reports whether the headers no longer belong to the user that Identify has found. An error is temporary.
func (s *Site) LoginEnded(ctx context.Context) (bool, error) {
	user, _, err := s.fetchUser(ctx)
	if err != nil && !errors.Is(err, ErrNoLogin) && !errors.Is(err, ErrLoginPage) {
		return false, err
	}
	return Hash(user) != s.Login.User, nil
}

func (s *Site) fetchUser(ctx context.Context) (user string, cookies []string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, LoginTimeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+s.Route+s.Login.Path, http.NoBody)
	if err != nil {
		return "", nil, err
	}
	r.Header = loginHeader(s.Header)
	resp, err := s.roundTrip(r) //nolint:bodyclose // cancel closes the connection
	if err != nil {
		return "", nil, fmt.Errorf("login_path did not respond: %w", err)
	}
	user, err = readUser(resp, s.Login.Field)
	return user, resp.Header["Set-Cookie"], err
}

// roundTrip sends a request through the route, on a connection that ends with the request's context.
func (s *Site) roundTrip(r *http.Request) (*http.Response, error) {
	conn, err := s.Dial(r.Context(), "tcp", r.Host)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(r.Context(), func() { _ = conn.Close() })
	err = r.Write(conn)
	for reader := bufio.NewReader(conn); err == nil; {
		var resp *http.Response
		if resp, err = http.ReadResponse(reader, r); err == nil && resp.StatusCode >= http.StatusOK {
			return resp, nil
		}
	}
	return nil, cmp.Or(r.Context().Err(), err)
}

// loginHeader returns a handshake's headers, changed so that they ask for the whole, current page as plain JSON.
func loginHeader(handshake http.Header) http.Header {
	h := handshake.Clone()
	for _, name := range []string{
		"Range", "If-None-Match", "If-Modified-Since", "Idempotency-Key", "Prefer",
		"X-Original-Url", "X-Rewrite-Url", // some frameworks would serve that page instead, which may name another user
	} {
		delete(h, name)
	}
	h.Set("Accept", "application/json")
	h.Set("Accept-Encoding", "identity")
	h.Set("Cache-Control", "no-cache, no-store")
	h.Set("User-Agent", h.Get("User-Agent")) // an empty value suppresses Go's own
	return h
}

func readUser(resp *http.Response, field string) (string, error) {
	switch status := resp.StatusCode; {
	case status >= http.StatusInternalServerError, status == http.StatusRequestTimeout, status == http.StatusTooManyRequests:
		return "", fmt.Errorf("login_path responded with %s", resp.Status)
	case status == http.StatusNotFound, status == http.StatusMethodNotAllowed, status == http.StatusNotAcceptable:
		return "", fmt.Errorf("%w, got %s", ErrLoginPage, resp.Status)
	case status != http.StatusOK:
		return "", fmt.Errorf("%w: login_path responded with %s", ErrNoLogin, resp.Status)
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxLoginBytes+1))
	value := bytes.Trim(body, "\ufeff \t\r\n")
	switch {
	case err != nil:
		return "", fmt.Errorf("login_path did not complete its response: %w", err)
	case len(body) > maxLoginBytes:
		return "", fmt.Errorf("%w, got more than %d bytes", ErrLoginPage, maxLoginBytes)
	case len(value) > 0 && !json.Valid(value):
		return "", fmt.Errorf("%w, got other content of type %.64q", ErrLoginPage, resp.Header.Get("Content-Type"))
	}
	for name := range strings.SplitSeq(field, ".") {
		var object map[string]json.RawMessage
		_ = json.Unmarshal(value, &object) // any other value has no fields
		value = object[name]
	}
	switch {
	case noUser.Match(value):
		return "", fmt.Errorf("%w %q", ErrNoField, field)
	case bytes.ContainsAny(value[:1], "t{["): // true would make all users one
		return "", fmt.Errorf("%w, got true, an object or an array in %q", ErrLoginPage, field)
	}
	return string(value), nil
}

// renewCookie applies a Set-Cookie line to a cookie that h has, because the site may no longer accept the old value.
func renewCookie(h http.Header, line string) {
	renewed, _, _ := strings.Cut(line, ";")
	name, _, _ := strings.Cut(renewed, "=")
	for i, cookies := range h["Cookie"] {
		pairs := strings.Split(cookies, "; ")
		for j, pair := range pairs {
			if strings.HasPrefix(pair, name+"=") {
				pairs[j] = renewed
			}
		}
		h["Cookie"][i] = strings.Join(pairs, "; ")
	}
}
