package link

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/internal/display"
	"github.com/aquifer-fleet/aquifer/internal/network/cafile"
)

const (
	// ioTimeout bounds connecting. It also bounds a call whose caller has timed out, unless Config.Timeout is longer.
	ioTimeout = 2 * time.Second
	// keepAlive is how often the client sends PING on an idle connection, which a proxy would otherwise close.
	keepAlive = 15 * time.Second
	// bufferSize is the size of each connection's read buffer and write buffer. The client's default is half a megabyte.
	bufferSize = 64 << 10
	// sentinelRefresh is how often Sentinel is asked for the primary, in case its message was missed.
	sentinelRefresh = 5 * time.Second
)

// Target holds the address and credentials of a Valkey.
type Target struct {
	// URL has the form scheme://[[user:]password@]host[:port][/database]. The scheme is redis or valkey, or rediss or valkeys for
	// TLS. The repeatable query parameter addr=host:port adds further Valkey Cluster or Sentinel addresses. The parameters
	// master_set, sentinel_user and sentinel_password configure Sentinel.
	URL string
	// CAFile is a PEM file of certificates to trust instead of the system roots. It is optional.
	CAFile string
	// Authorities, once loaded, replaces CAFile or the system roots for each new connection. Only a node can set it.
	Authorities *cafile.File
}

// Check returns an error if rawURL is not a valid Valkey URL. The error contains no secrets.
func Check(rawURL string) error {
	_, err := parse(rawURL)
	return err
}

// Check returns an error if the URL is invalid or the CA file is currently unusable. The error contains no secrets.
func (t Target) Check() error {
	_, err := t.options()
	return err
}

// options returns the options of the client.
func (t Target) options() (valkey.ClientOption, error) {
	o, err := parse(t.URL)
	if err != nil || t.CAFile == "" {
		return o, err
	}
	if o.TLSConfig == nil {
		return o, errors.New("a CA file needs a Valkey URL that begins with rediss:// or valkeys://")
	}
	if t.Authorities.Pool() != nil { // it stays in effect while the file is invalid
		return o, nil
	}
	pem, err := os.ReadFile(t.CAFile)
	if err != nil {
		return o, fmt.Errorf("CA file of Valkey: %w", err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(pem) {
		return o, fmt.Errorf("CA file of Valkey: no certificate in %s", t.CAFile)
	}
	o.TLSConfig.RootCAs = roots
	return o, nil
}

// errUnreadable replaces the errors that might quote a part of a password.
var errUnreadable = errors.New("the Valkey URL cannot be read; percent-encode the special characters of a password, such as / as %2F")

func parse(rawURL string) (valkey.ClientOption, error) {
	u, err := url.Parse(rawURL)
	if err != nil {
		return valkey.ClientOption{}, errUnreadable
	}
	if !slices.Contains([]string{"redis", "rediss", "valkey", "valkeys"}, u.Scheme) {
		return valkey.ClientOption{}, fmt.Errorf("the Valkey URL must begin with redis://, rediss://, valkey:// or valkeys://, got %q",
			display.URL(rawURL))
	}
	o, err := optionsOf(u)
	if err != nil && strings.Contains(u.Opaque+u.Path+u.RawQuery+u.Fragment, "@") { // a password has ended the host early
		return o, errUnreadable
	}
	return o, err
}

func optionsOf(u *url.URL) (o valkey.ClientOption, err error) {
	o = valkey.ClientOption{
		Dialer:             net.Dialer{Timeout: ioTimeout, KeepAlive: keepAlive},
		PipelineMultiplex:  -1, // one connection
		ReadBufferEachConn: bufferSize, WriteBufferEachConn: bufferSize,
		DisableCache: true,
	}
	if u.Scheme == "rediss" || u.Scheme == "valkeys" {
		o.TLSConfig = &tls.Config{MinVersion: tls.VersionTLS12}
	}
	o.Username = u.User.Username()
	o.Password, _ = u.User.Password()
	if database := strings.TrimPrefix(u.Path, "/"); database != "" {
		if o.SelectDB, err = strconv.Atoi(database); err != nil || o.SelectDB < 0 {
			return o, fmt.Errorf("the path of the Valkey URL must be the number of a database, got %q", database)
		}
	}
	if u.Fragment != "" {
		return o, errors.New("the Valkey URL must end without #; write that character of a password as %23")
	}
	q, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return o, errors.New("the parameters of the Valkey URL cannot be read")
	}
	if o.InitAddress, err = addresses(append([]string{u.Host}, q["addr"]...)); err != nil {
		return o, err
	}
	o.Sentinel = sentinel(q, o)
	return o, checkParams(q)
}

func sentinel(q url.Values, o valkey.ClientOption) valkey.SentinelOption {
	return valkey.SentinelOption{
		Dialer: o.Dialer, TLSConfig: o.TLSConfig, TopologyRefreshInterval: sentinelRefresh,
		MasterSet: q.Get("master_set"), Username: q.Get("sentinel_user"), Password: q.Get("sentinel_password"),
	}
}

// checkParams rejects unknown, repeated and inconsistent query parameters.
func checkParams(q url.Values) error {
	names := []string{"addr", "master_set", "sentinel_password", "sentinel_user"}
	for name, values := range q {
		if !slices.Contains(names, name) {
			if q.Has("sentinel_password") { // it may have an &
				name = display.Redacted
			}
			return fmt.Errorf("the Valkey URL may have the parameters %s, got %q", strings.Join(names, ", "), name)
		}
		if name != "addr" && len(values) > 1 {
			return fmt.Errorf("the Valkey URL may have %s once, got it %d times", name, len(values))
		}
	}
	if q.Has("master_set") && q.Get("master_set") == "" {
		return errors.New("master_set of the Valkey URL must not be empty")
	}
	if !q.Has("master_set") && (q.Has("sentinel_user") || q.Has("sentinel_password")) {
		return errors.New("sentinel_user and sentinel_password of the Valkey URL need master_set")
	}
	return nil
}

const defaultPort = "6379"

// addresses validates each address and adds the default port where it is missing.
func addresses(list []string) ([]string, error) {
	for i, a := range list {
		u := url.URL{Host: a}
		host, port := u.Hostname(), u.Port()
		port = cmp.Or(port, defaultPort)
		if n, err := strconv.ParseUint(port, 10, 16); host == "" || err != nil || n == 0 || strings.ContainsAny(host, "/@ ") {
			return nil, fmt.Errorf("an address of Valkey must be host or host:port, got %q", a)
		}
		list[i] = net.JoinHostPort(host, port)
	}
	return list, nil
}
