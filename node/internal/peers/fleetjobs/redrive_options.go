package fleetjobs

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"net/url"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// RedriveOptions are the options of a redrive or a redelivery. The zero value repeats the request as it was.
type RedriveOptions struct {
	// Confine keeps a request within the limits of a user token. It is nil without one.
	Confine func(*job.Request) error
	// Again lets RedriveJob run a job that has a rerun already.
	Again bool
	// Once marks a RedriveJob that a filter has caused, at this node or at a peer. That node has checked the job's
	// copies, and gets a Conflict for a job that has a rerun, because another node may be serving the same filter.
	Once bool

	changes job.HeaderChanges
	host    string // of the session that gets a redelivery
	body    []byte // for the other nodes
}

// ParseRedrive parses the body of a redrive, and keeps it.
func ParseRedrive(body []byte) (RedriveOptions, error) {
	changes, err := job.ParseHeaderChanges(body)
	return RedriveOptions{changes: changes, body: body}, err
}

// ParseRedelivery is ParseRedrive for a redelivery by filter.
func ParseRedelivery(body []byte) (RedriveOptions, error) {
	o, err := ParseRedrive(body)
	if err == nil && len(o.changes.Headers) > 0 {
		err = fault.New(fault.Invalid,
			"headers must be absent, because a redelivery sends only webhook_headers, got %q", o.changes.Headers[0].Name)
	}
	return o, err
}

// ParseJobRedelivery is ParseRedelivery for one job, whose body may name the host of its session instead. A filter
// could select the jobs of several hosts.
func ParseJobRedelivery(body []byte) (RedriveOptions, error) {
	var fields map[string]jsontext.Value
	if json.Unmarshal(body, &fields) != nil || fields["host"] == nil {
		return ParseRedelivery(body)
	}
	o := RedriveOptions{body: body}
	err := json.Unmarshal(fields["host"], &o.host)
	switch {
	case err != nil || o.host == "":
		return o, fault.New(fault.Invalid, "host must be a host name, got %.64s", fields["host"])
	case len(fields) > 1:
		return o, fault.New(fault.Invalid, "host must be the body's only field, got %d fields", len(fields))
	}
	return o, nil
}

// ReplacesHeaders reports whether the options have new headers or webhook headers.
func (o RedriveOptions) ReplacesHeaders() bool { return !o.changes.Empty() }

// call returns the request with which a redrive or a redelivery goes to another node.
func (o RedriveOptions) call(from Origin, id job.ID, path string) jobCall {
	c := jobCall{id: id, path: path, header: from.Header}
	if o.ReplacesHeaders() || o.host != "" {
		c.body = o.body
	}
	return c
}

// editRerun applies the options to the request of a job's rerun.
func (o RedriveOptions) editRerun(id job.ID, q *job.Request) error {
	if err := checkRouteHeaders(id, q, o.changes.Headers); err != nil {
		return err
	}
	err := o.changes.Apply(q)
	if err != nil || o.Confine == nil {
		return err
	}
	return o.Confine(q)
}

// checkRouteHeaders keeps a redrive from giving a route's call the headers that the route would have removed. One of
// them grants the use of the backends' API keys.
func checkRouteHeaders(id job.ID, q *job.Request, changes []job.Header) error {
	if q.Route == "" {
		return nil
	}
	for _, h := range changes {
		if stored, _ := q.Header(h.Name); routing.UsesBackendKeys(q) && !strings.Contains(stored, job.Redacted) {
			return fault.New(fault.Invalid, "headers may replace only the redacted headers of job %s, "+
				"which gets its API key from the route %s, got %q", id, q.Route, h.Name)
		}
		name := strings.ToLower(h.Name)
		if name == "host" || strings.HasPrefix(name, "x-aqueduct-") || strings.HasPrefix(name, "x-aquifer-") {
			return fault.New(fault.Invalid,
				"headers must not have Host or a header of the node for job %s, a route's call, got %q", id, h.Name)
		}
	}
	return nil
}

// webhookEdit returns the function that applies the options to a redelivery, or nil if they change nothing.
func (o RedriveOptions) webhookEdit() func(*job.Request) error {
	switch {
	case o.host != "":
		return o.setSessionHost
	case o.ReplacesHeaders():
		return o.setWebhookHeaders
	}
	return nil
}

func (o RedriveOptions) setWebhookHeaders(q *job.Request) error {
	err := o.changes.Apply(q)
	if err != nil || o.Confine == nil || q.Route != "" {
		return err
	}
	return o.Confine(q)
}

// setSessionHost makes a job deliver to its session at the redelivery's host.
func (o RedriveOptions) setSessionHost(q *job.Request) error {
	session := q.Session()
	if !q.ToSession() || session.Route == "" {
		return fault.New(fault.Invalid, "host requires a webhook_url that names a session with route, got %.200q",
			q.ShownWebhookURL())
	}
	session.Host = o.host
	if err := session.Check(); err != nil {
		return fault.New(fault.Invalid, "%v", err)
	}
	name, query, _ := strings.Cut(q.WebhookURL, "?")
	params, _ := url.ParseQuery(query) // the submission has checked it
	params.Set("host", o.host)
	q.WebhookURL = name + "?" + params.Encode()
	return nil
}
