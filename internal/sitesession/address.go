package sitesession

import (
	"errors"
	"fmt"
	"net/url"
	"strings"

	"golang.org/x/net/http/httpguts"
)

const (
	// maxNameBytes is protocol.MaxIDBytes, and maxHostBytes the length of a DNS name.
	maxNameBytes = 256
	maxHostBytes = 253

	userNamespace = "user:"
)

// Address is how a server names a session: one at /websocket, or with a Route one at that site's session_path.
type Address struct {
	Route, Host string
	// User is required with a Route. Without one, it selects the sessions that the user's token opens.
	User string
	Name string
}

// AddressIn returns the address of a name and the parameters route, host and user_id.
func AddressIn(name string, params url.Values) Address {
	return Address{Route: params.Get("route"), Host: params.Get("host"), User: params.Get("user_id"), Name: name}
}

// Check returns an error unless a socket could open the session.
func (a Address) Check() error {
	switch host := HostName(a.Host); {
	case a.Route != "" && a.User == "":
		return errors.New("user_id is required with route")
	case a.Route == "" && a.Host != "":
		return fmt.Errorf("host requires route, got only the host %.64q", a.Host)
	case a.Host != "" && (host == "" || len(host) > maxHostBytes || !httpguts.ValidHostHeader(a.Host)):
		return fmt.Errorf("host must be a host name in ASCII, such as app.example.com, got %.64q", a.Host)
	case a.Route != "":
		return CheckName(a.Name)
	}
	if err := CheckName(a.Name); err != nil {
		return err
	}
	return CheckName(a.ID())
}

// CheckName returns an error unless a text can be a session_id.
func CheckName(name string) error {
	switch {
	case name == "":
		return errors.New("session_id is required")
	case len(name) > maxNameBytes:
		return fmt.Errorf("session_id must have at most %d bytes, got %d", maxNameBytes, len(name))
	case !httpguts.ValidHeaderFieldValue(name) || strings.Trim(name, " \t") != name:
		// The backend receives it in a header, which must not make two IDs look alike.
		return fmt.Errorf("session_id must have no control characters and no surrounding spaces, got %q", name)
	}
	return nil
}

// HostName returns a host in lower case and without its port, which does not separate cookies either.
func HostName(host string) string {
	return strings.TrimSuffix(strings.ToLower((&url.URL{Host: host}).Hostname()), ".")
}

// ID returns the ID of the transcript. A name that has its user's prefix keeps it, so that a listed ID can be used as
// it is. The first host that uses a site's session has the ID without a Host: see websocket.Server.Locate.
func (a Address) ID() string {
	switch {
	case a.Route != "" && a.Host != "":
		return " " + a.Route + "@" + url.QueryEscape(HostName(a.Host)) + " " + UserPrefix(a.User) + a.Name
	case a.Route != "":
		return " " + a.Route + " " + UserPrefix(a.User) + a.Name
	case a.User != "":
		return UserPrefix(a.User) + strings.TrimPrefix(a.Name, UserPrefix(a.User))
	}
	return a.Name
}

// UserPrefix returns what the IDs of a user token's sessions start with. No user's prefix starts with another's.
func UserPrefix(user string) string { return userNamespace + url.QueryEscape(user) + ":" }

// AddressOf is the inverse of ID. At /websocket, the Name is the whole ID. A site's session outside its session_path
// has no address, so it also gets only the Name.
func AddressOf(id string) Address {
	site, rest := "", id
	if after, atSite := strings.CutPrefix(id, " "); atSite {
		site, rest, _ = strings.Cut(after, " ")
	}
	rest, hasUser := strings.CutPrefix(rest, userNamespace)
	escaped, name, hasName := strings.Cut(rest, ":")
	user, err := url.QueryUnescape(escaped)
	switch {
	case !hasUser || !hasName || err != nil:
		return Address{Name: id}
	case site == "":
		return Address{User: user, Name: id}
	}
	route, host, _ := strings.Cut(site, "@")
	host, _ = url.QueryUnescape(host) // ID has escaped it
	return Address{Route: route, Host: host, User: user, Name: name}
}
