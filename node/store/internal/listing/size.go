package listing

import "github.com/aquifer-fleet/aquifer/node/job"

// TextBytes returns the size of a job's IDs, URLs and headers, which count against the bytes of a page.
func TextBytes(j *job.Job) int {
	r := &j.Request
	n := len(r.UserID) + len(r.KeyName) + len(r.URL) + len(r.WebhookURL) + len(r.Method)
	for _, headers := range [...][]job.Header{r.Headers, r.WebhookHeaders} {
		for _, h := range headers {
			n += len(h.Name) + len(h.Value)
		}
	}
	return n
}
