package main

import (
	"maps"
	"reflect"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// fileOverrides are the job flags that apply to every job of a file.
type fileOverrides struct {
	user     string            // for the jobs without a user_id
	orderKey string            // for the jobs without an order_key
	headers  map[string]string // replace a job's headers of the same names
}

// fileOverrides checks the flags that come with --file.
func (c *submitCommand) fileOverrides() (fileOverrides, error) {
	others := c.Job
	others.User, others.OrderKey, others.Header = "", "", nil
	if c.From != "" || !reflect.ValueOf(others).IsZero() {
		return fileOverrides{}, fail(exitUsage, "--file reads whole jobs and cannot be combined with -, or with job flags other than --user, --order-key and --header")
	}
	headers, err := parseHeaders(c.Job.Header)
	return fileOverrides{user: string(c.Job.User), orderKey: string(c.Job.OrderKey), headers: headers}, err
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
