package api

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"net/url"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// parseSessionHost returns the field host of a redelivery's body, or "" if it has none.
func parseSessionHost(body []byte) (host string, _ error) {
	var fields map[string]jsontext.Value
	if json.Unmarshal(body, &fields) != nil || fields["host"] == nil {
		return "", nil //nolint:nilerr // job.ParseHeaderChanges reports a malformed body
	}
	switch err := json.Unmarshal(fields["host"], &host); {
	case err != nil || host == "":
		return "", fault.New(fault.Invalid, "host must be a host name, got %.64s", fields["host"])
	case len(fields) > 1:
		return "", fault.New(fault.Invalid, "host must be the body's only field, got %d fields", len(fields))
	}
	return host, nil
}

// setSessionHost makes a job deliver to its session at the redelivery's host.
func (d redriveRequest) setSessionHost(q *job.Request) error {
	session := q.Session()
	if !q.ToSession() || session.Route == "" {
		return fault.New(fault.Invalid, "host requires a webhook_url that names a session with route, got %.200q",
			q.ShownWebhookURL())
	}
	session.Host = d.host
	if err := session.Check(); err != nil {
		return fault.New(fault.Invalid, "%v", err)
	}
	name, query, _ := strings.Cut(q.WebhookURL, "?")
	params, _ := url.ParseQuery(query) // the submission has checked it
	params.Set("host", d.host)
	q.WebhookURL = name + "?" + params.Encode()
	return nil
}
