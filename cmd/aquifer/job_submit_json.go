package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// readSubmission reads a job in the JSON form of POST /jobs.
func readSubmission(stdin io.Reader) (client.Submission, error) {
	r, err := readRequest(stdin)
	if rejection, ok := errors.AsType[*fault.Error](err); ok {
		err = errors.New(printable(rejection.Detail))
	}
	if err != nil {
		return client.Submission{}, fail(exitUsage, "the job on standard input: %w", err)
	}
	return submissionOf(r), nil
}

// readRequest rejects unknown fields, unlike a node, because on a command line they are typing mistakes.
func readRequest(stdin io.Reader) (*job.Request, error) {
	raw, err := io.ReadAll(stdin)
	if err != nil {
		return nil, err
	}
	draft, err := job.Parse(raw, job.Hints{})
	if err != nil {
		return nil, err
	}
	if unknown := draft.UnknownFields(); len(unknown) > 0 {
		return nil, fmt.Errorf("%s is not a field of a job; those are %s", printable(unknown[0]), strings.Join(job.FieldNames(), ", "))
	}
	rules := job.Rules{SharedScope: true, Pools: true}                 // the node applies its own rules
	if draft.UserID() != "" || os.Getenv(client.TokenVariable) == "" { //nolint:forbidigo // as client.New does
		return draft.Request(rules)
	}
	// The node sets the user if the token is a user token.
	if _, err := draft.SetUserID(raw, "unknown"); err != nil {
		return nil, err
	}
	r, err := draft.Request(rules)
	if err == nil {
		r.UserID = ""
	}
	return r, err
}

// warningsAbout returns the warnings that a node gives a job, which client.Receipt does not carry.
func warningsAbout(s client.Submission) []string {
	raw, _ := json.Marshal(struct { // Parse fails too
		client.Submission
		Text string `json:"body"`
	}{s, string(s.Body)})
	draft, err := job.Parse(raw, job.Hints{})
	if err != nil {
		return nil // the node reports it
	}
	return draft.Warnings()
}

func submissionOf(r *job.Request) client.Submission {
	s := client.Submission{
		UserID: r.UserID, IdempotentKey: r.KeyName, URL: r.URL, PoolID: r.PoolID, Method: r.Method, Body: r.Body,
		WebhookURL: r.WebhookURL, WebhookMaxRetries: r.WebhookMaxRetries, ExecuteBefore: r.ExecuteBefore, Cost: r.Cost,
		ExecuteAfter: r.ExecuteAfter, DelayMS: r.DelayMS, StreamResponse: r.StreamResponse, OrderKey: r.OrderKey,
		Group: r.Group, After: r.After,
	}
	if r.ToSession() {
		s.WebhookURL = r.ShownWebhookURL() // a node rejects the stored form
	}
	if r.Priority != job.PriorityNormal {
		s.Priority = r.Priority.String()
	}
	if len(r.Headers) > 0 {
		s.Headers = make(map[string]string, len(r.Headers))
	}
	for _, h := range r.Headers {
		s.Headers[h.Name] = h.Value
	}
	if len(r.WebhookHeaders) > 0 {
		s.WebhookHeaders = make(map[string]string, len(r.WebhookHeaders))
	}
	for _, h := range r.WebhookHeaders {
		s.WebhookHeaders[h.Name] = h.Value
	}
	if r.Scope == job.ScopeShared {
		s.Scope = "shared"
	}
	if !r.DefaultRetries {
		s.MaxRetries = &r.MaxRetries
	}
	if r.TimeoutMS != job.UnsetTimeout {
		s.TimeoutMS = &r.TimeoutMS
	}
	return s
}
