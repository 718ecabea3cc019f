package fleetjobs

import (
	"bytes"
	"context"
	"encoding/json/v2"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// peerV0130 lists its jobs, and rejects the parameter unsuccessful.
type peerV0130 []Summary

func (p peerV0130) Get(_ context.Context, _, path string, read func(int, io.Reader) error) error {
	if strings.Contains(path, "unsuccessful") {
		return read(http.StatusBadRequest, http.NoBody)
	}
	page, err := json.Marshal(Page{Jobs: p})
	if err != nil {
		return err
	}
	return read(http.StatusOK, bytes.NewReader(page))
}

func TestUnsuccessfulJobsAreSelectedAtAPeerOfV0130(t *testing.T) {
	peer := peerV0130{
		{URL: "done", Status: job.Completed, ResponseStatus: 200},
		{URL: "not modified", Status: job.Completed, ResponseStatus: 304},
		{URL: "retrying", Status: job.Queued, ResponseStatus: 503},
		{URL: "redirected line", Status: job.Completed, ResponseStatus: 307, BatchID: "batch_1"},
		{URL: "refused", Status: job.Completed, ResponseStatus: 400},
		{URL: "no response", Status: job.Failed},
	}
	for i := range peer {
		peer[i].JobID = job.ID{byte(i + 1)}.String()
	}
	found, err := selectAtPeer(t.Context(), peer, "old", url.Values{"unsuccessful": {"true"}})
	var got []string
	for _, j := range found.Jobs {
		got = append(got, j.Summary.URL)
	}
	if want := []string{"redirected line", "refused", "no response"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}
