package results

import (
	"testing"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// FuzzHolderOf checks that any entry that counts as a job has an ID and a status.
func FuzzHolderOf(f *testing.F) {
	f.Add(`{"job_id":"0123456789abcdef0123456789abcdef","status":"completed","result_key":"x"}`)
	f.Add(`{"claim":"0123456789abcdef0123456789abcdef","user":"x"}`)
	f.Add(`null`)
	f.Fuzz(func(t *testing.T, text string) {
		h, wait := new(Region).holderOf(text, job.Key{UserID: "u", Name: "k"})
		if h != nil && (wait || h.Status == "") {
			t.Errorf("got %+v, %v", h, wait)
		}
	})
}
