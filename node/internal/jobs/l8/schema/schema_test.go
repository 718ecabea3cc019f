package schema

import (
	"net/http"
	"slices"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/network/fence"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// fetches records whether each request was limited to public addresses.
type fetches []bool

func (f *fetches) RoundTrip(r *http.Request) (*http.Response, error) {
	_, publicOnly := fence.IsPublicOnly(r.Context())
	*f = append(*f, publicOnly)
	return &http.Response{StatusCode: http.StatusNotFound, Body: http.NoBody}, nil
}

func TestUsersJobsFetchTheirOwnSchemasFromPublicAddresses(t *testing.T) {
	var got fetches
	c := New(Config{Transport: &got})
	for _, publicOnly := range []bool{true, false, true, false} {
		if err := c.Check(t.Context(), &job.Request{URL: "http://target.test/", PublicOnly: publicOnly}); err != nil {
			t.Fatal(err)
		}
	}
	if want := (fetches{true, false}); !slices.Equal(got, want) {
		t.Errorf("got the fetches %v, want %v", got, want)
	}
}
