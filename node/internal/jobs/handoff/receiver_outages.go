package handoff

import (
	"net/url"
	"strconv"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// outagesHeader is a query string that maps the receivers of a batch to job.Webhook.DownSince. It also covers the
	// webhooks that have had no attempt during the outage.
	outagesHeader = "X-Aqueduct-Receivers-Down"
	// maxOutagesBytes keeps the header below the 8 KB that proxies commonly allow. Further receivers are left out.
	maxOutagesBytes = 6 << 10
)

func encodeOutages(work []store.Handed) string {
	latest := make(map[string]int64)
	for _, h := range work {
		if since := h.Webhook.DownSince; since != 0 {
			receiver := job.TargetOf(h.Job.Request.WebhookURL)
			latest[receiver] = max(latest[receiver], since)
		}
	}
	var header []byte
	for receiver, since := range latest {
		if pair := url.QueryEscape(receiver) + "=" + strconv.FormatInt(since, 10) + "&"; len(header)+len(pair) <= maxOutagesBytes {
			header = append(header, pair...)
		}
	}
	return string(header)
}

// restoreOutages lets the webhooks of a batch go on waiting, so that none spends its last attempt on finding its receiver down again.
func restoreOutages(work []store.Handed, header string) {
	outages, _ := url.ParseQuery(header) // it returns the valid pairs
	if len(outages) == 0 {
		return
	}
	for i, h := range work {
		if h.Line() == job.Deliveries {
			work[i].Webhook.DownSince, _ = strconv.ParseInt(outages.Get(job.TargetOf(h.Job.Request.WebhookURL)), 10, 64)
		}
	}
}
