package main

import (
	"cmp"
	"maps"
	"reflect"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// fileOverrides are the job flags that apply to every job of a file.
type fileOverrides struct {
	user     string            // for the jobs without a user_id
	orderKey string            // for the jobs without an order_key
	group    string            // for the jobs without a group, except those after it
	after    string            // for the jobs without after, except the members of that group
	headers  map[string]string // replace a job's headers of the same names
}

// fileOverrides checks the flags that come with --file.
func (c *submitCommand) fileOverrides() (fileOverrides, error) {
	others := c.Job
	others.User, others.OrderKey, others.Group, others.After, others.Header = "", "", "", "", nil
	if c.From != "" || !reflect.ValueOf(others).IsZero() {
		return fileOverrides{}, fail(exitUsage, "--file reads whole jobs and cannot be combined with -, "+
			"or with job flags other than --user, --order-key, --group, --after and --header")
	}
	headers, err := parseHeaders(c.Job.Header)
	return fileOverrides{
		user: string(c.Job.User), orderKey: string(c.Job.OrderKey), headers: headers,
		group: string(c.Job.Group), after: string(c.Job.After),
	}, err
}

// apply sets the flags other than the user in a job.
func (o fileOverrides) apply(s *client.Submission) {
	s.OrderKey = cmp.Or(s.OrderKey, o.orderKey)
	s.Headers = o.withHeaders(s.Headers)
	ownGroup, ownAfter := s.Group, s.After
	if ownAfter != o.group {
		s.Group = cmp.Or(ownGroup, o.group)
	}
	if ownGroup != o.after {
		s.After = cmp.Or(ownAfter, o.after)
	}
}

// withUser returns the JSON of a job with the user of the flags, unless it has its own. An invalid job is left for the caller to
// report.
func (o fileOverrides) withUser(text []byte) []byte {
	if o.user == "" {
		return text
	}
	draft, err := job.Parse(text, job.Hints{})
	if err != nil || draft.UserID() != "" {
		return text
	}
	filled, err := draft.SetUserID(text, o.user)
	if err != nil {
		return text
	}
	return filled
}

// withHeaders returns a job's headers together with those of the flags.
func (o fileOverrides) withHeaders(own map[string]string) map[string]string {
	if len(o.headers) == 0 {
		return own
	}
	all := make(map[string]string, len(own)+len(o.headers))
	maps.Copy(all, own)
	for name, value := range o.headers {
		maps.DeleteFunc(all, func(other, _ string) bool { return strings.EqualFold(other, name) })
		all[name] = value
	}
	return all
}
