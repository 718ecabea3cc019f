package settings

import (
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/disk/textfile"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
)

const (
	caFileRule     = "the path of a file with certificates in PEM"
	serverNameRule = `a host name without a port, such as "app.internal"`
	// macOS allows the shortest paths.
	maxSocketPath, socketRule = 103, `"unix:" and an absolute path of up to 103 ASCII characters without spaces, such as "unix:/run/app.sock"`
)

var serverName = regexp.MustCompile(`^[\w.-]{0,253}$`)

// readCA returns the text of a route's ca_file, or "" if it has none or the file is invalid.
func (f File) readCA(name, path string, r *Report) string {
	if name == "" {
		return ""
	}
	if !filepath.IsAbs(name) {
		name = filepath.Join(f.dir, name)
	}
	data, err := os.ReadFile(name)
	if err != nil {
		r.AddError(path, err)
		return ""
	}
	text, err := textfile.Decode(data)
	if err != nil {
		r.AddError(path, fmt.Errorf("%s: %w", name, err))
		return ""
	}
	if !hasCertificate(string(text)) {
		r.Reject(path, caFileRule, name)
		return ""
	}
	return strings.ToValidUTF8(string(text), "") // only the remarks between certificates can be invalid
}

func hasCertificate(text string) bool { return x509.NewCertPool().AppendCertsFromPEM([]byte(text)) }

// checkTLS checks the keys ca_file and server_name of the route at path.
func checkTLS(route *routing.Route, path string, r *Report) {
	const unused = "unset on a route that lists no https backend of your own"
	applies := slices.ContainsFunc(route.Backends, func(b routing.Backend) bool { return b.Server != nil && b.Socket() == "" })
	r.Check(applies || route.CA == "", path+".ca_file", unused, "a certificate")
	r.Check(applies || route.ServerName == "", path+".server_name", unused, RedactURL(route.ServerName))
	r.Check(serverName.MatchString(route.ServerName), path+".server_name", serverNameRule, RedactURL(route.ServerName))
	r.Check(route.CA == "" || hasCertificate(route.CA), path+".CA", "certificates in PEM", "another text")
}

// checkLocation checks the URL or the socket of a backend.
func (f File) checkLocation(b routing.Backend, path string, r *Report) {
	if !strings.HasPrefix(b.Location(), routing.SocketPrefix) {
		f.checkRouteURL(b.URL, path, r)
		return
	}
	r.Check(visibleASCII.MatchString(b.Socket()) && len(b.Socket()) <= maxSocketPath, path, socketRule, configuredURL(b))
}
