package node

import (
	"crypto/x509"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/cafile"
	"github.com/aquifer-fleet/aquifer/internal/network/cafile/catest"
)

func trustsOnly(f *cafile.File, a catest.Authority) bool {
	want := x509.NewCertPool()
	want.AddCert(a.Certificate.Leaf)
	return want.Equal(f.Pool())
}

func TestReloadReportsAnInvalidFileOfAuthorities(t *testing.T) {
	for _, setting := range []string{"SSL_CERT_FILE", "AQUIFER_VALKEY_CA_FILE"} {
		old, next := catest.New(t), catest.New(t)
		path := catest.File(t, old.PEM)
		n := runWith(t, setting+"="+path, "SSL_CERT_DIR="+t.TempDir(), "AQUIFER_VALKEY_URL=rediss://127.0.0.1:1",
			"AQUIFER_REMOTE_IDEMPOTENCY_ENABLED=true")
		target := instanceOf(n).valkeyTarget("rediss://127.0.0.1:1")
		err := reloadWith(t, n, path, "no certificate")
		if err == nil || !strings.Contains(err.Error(), setting+": "+path+" must") || !trustsOnly(target.Authorities, old) {
			t.Errorf("%s: got %v", setting, err)
		}
		if err := target.Check(); err != nil { // aquifer status makes a link of its own
			t.Errorf("%s: %v", setting, err)
		}
		wantMetrics(t, n, `aquifer_reload_failed{source="authorities"} 1`)
		catest.Write(t, path, next.PEM)
		got, err := n.Client().Reload(t.Context())
		if err != nil || !slices.Equal(got.Sources, []string{"authorities"}) || !trustsOnly(target.Authorities, next) {
			t.Errorf("%s: got %+v, %v", setting, got, err)
		}
	}
}

func TestNodeStartsWithAnInvalidSSLCertFile(t *testing.T) {
	path := catest.File(t, "")
	n := runWith(t, "SSL_CERT_FILE="+path, "SSL_CERT_DIR="+t.TempDir())
	if got, err := n.Client().Reload(t.Context()); err != nil || len(got.Warnings) != 1 || !strings.Contains(got.Warnings[0], path) {
		t.Errorf("a reload returns %+v, %v; want a warning", got, err)
	}
	a := catest.New(t)
	if err := reloadWith(t, n, path, a.PEM); err != nil || !trustsOnly(instanceOf(n).authorities.system, a) {
		t.Errorf("the repaired file is not in effect: %v", err)
	}
}

func TestChangedAuthoritiesNeedNoReload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		file := &cafile.File{Path: catest.File(t, "")}
		l := newReloader(&env{deps: Deps{Logger: slog.New(slog.NewTextHandler(&log, nil))}}, nil)
		l.authorities.system = file
		go l.watchAuthorities(t.Context())
		old, next := catest.New(t), catest.New(t)
		for i, step := range []struct {
			text string
			want catest.Authority
		}{{old.PEM, old}, {"", old}, {next.PEM, next}} {
			catest.Write(t, file.Path, step.text)
			synctest.Sleep(time.Minute)
			if !trustsOnly(file, step.want) {
				t.Errorf("step %d: other authorities are in effect", i)
			}
		}
		if text := log.String(); strings.Count(text, "loaded the") != 2 || strings.Count(text, "ERROR") != 1 {
			t.Error(text)
		}
	})
}
