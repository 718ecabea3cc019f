package node

import (
	"cmp"
	"path/filepath"
	"runtime"

	"github.com/aquifer-fleet/aquifer/internal/network/cafile"
	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/node/internal/settings"
)

// authorities holds the node's files of certificate authorities. Each is nil unless its variable is set.
type authorities struct{ system, valkey *cafile.File }

func newAuthorities(c *Config) (a authorities) {
	if c.sslCertFile != "" && runtime.GOOS == "linux" { // other systems ignore the variable, or have other directories
		dirs := cmp.Or(c.sslCertDir, "/etc/ssl/certs:/etc/pki/tls/certs") // as in crypto/x509
		a.system = &cafile.File{Path: c.sslCertFile, Dirs: filepath.SplitList(dirs)}
	}
	if c.Valkey.CAFile != "" {
		a.valkey = &cafile.File{Path: c.Valkey.CAFile}
	}
	return a
}

func (a authorities) configured() bool { return a != authorities{} }

// valkeyTarget returns the Valkey at url, with the authorities that its connections trust.
func (e *env) valkeyTarget(url string) link.Target {
	target := e.cfg.Valkey.target(url)
	target.Authorities = cmp.Or(e.authorities.valkey, e.authorities.system)
	return target
}

// loadAuthorities reads the authorities for new connections. An invalid file keeps its previous ones. The caller holds l.mu.
//
// A file that has never been valid only gets a warning, because other programs tolerate a stale SSL_CERT_FILE too. Connections then
// trust what Go or package link can read of it.
func (l *reloader) loadAuthorities() ([]settings.Warning, error) {
	var r settings.Report
	load := func(setting string, file *cafile.File) {
		if file == nil {
			return
		}
		changed, err := file.Load()
		if err != nil && file.Pool() == nil {
			r.Warnf(setting, "%v", err)
		} else {
			r.AddError(setting, err)
		}
		if changed {
			l.deps.Logger.Info("loaded the certificate authorities", "file", file.Path)
		}
	}
	load("SSL_CERT_FILE", l.authorities.system)
	load("AQUIFER_VALKEY_CA_FILE", l.authorities.valkey)
	return r.Warnings, errorOf(r)
}

// loadFirstAuthorities reads the authorities at the start.
func (l *reloader) loadFirstAuthorities() {
	l.mu.Lock()
	defer l.mu.Unlock()
	warnings, _ := l.loadAuthorities() // no file has been valid yet, so there is no error
	for _, w := range warnings {
		l.deps.Logger.Warn("a file of certificate authorities is invalid", "setting", w.Name, "error", w.Text)
	}
}
