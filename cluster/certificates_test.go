package cluster_test

import (
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/aquifer-fleet/aquifer/cluster"
)

// certificateErrors is a transport that rejects the certificates of some hosts.
type certificateErrors map[string]error

func (c certificateErrors) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := c[r.URL.Hostname()]; err != nil {
		return nil, &tls.CertificateVerificationError{Err: err}
	}
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
}

func TestNodeThatACertificateCutsOffIsNotReady(t *testing.T) {
	name, authority := x509.HostnameError{Certificate: new(x509.Certificate), Host: "host"}, x509.UnknownAuthorityError{}
	for _, c := range []struct {
		rejected certificateErrors
		want     string
	}{
		{nil, ""},
		{certificateErrors{"a": name, "b": name}, "must be valid for https://a:1"},
		{certificateErrors{"a": name}, "must be valid for https://a:1"},
		{certificateErrors{"b": name}, ""},
		{certificateErrors{"a": authority}, ""},
		{certificateErrors{"b": authority}, "rejects the TLS certificate of b"},
	} {
		for _, sealed := range []bool{true, false} {
			synctest.Test(t, func(t *testing.T) {
				self := cluster.Member{ID: "a", Address: "https://a:1", State: cluster.Active}
				view, err := cluster.NewStatic(self, []cluster.Member{{ID: "b", Address: "https://b:1", State: cluster.Active}})
				if err != nil {
					t.Fatal(err)
				}
				owners := cluster.NewOwners(cluster.OwnersConfig{View: view, Sealed: sealed})
				go cluster.NewForwarder(cluster.ForwarderConfig{Owners: owners, Transport: c.rejected, Logger: slog.New(slog.DiscardHandler)}).Run(t.Context())
				synctest.Wait()
				if err := owners.Unsettled(); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
					t.Errorf("%v, sealed %t: got %v, want %q", c.rejected, sealed, err, c.want)
				}
			})
		}
	}
}
