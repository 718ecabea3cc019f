package intake

import (
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/provider/catalog"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// CredentialsRemoved is in the text of each fault for a job that has lost its credentials.
const CredentialsRemoved = "the node has removed the completed job's credentials"

// checkRemoved returns a fault if the rerun of a job that has lost its credentials still lacks one. Otherwise it makes
// q an ordinary request.
func checkRemoved(id job.ID, q *job.Request) error {
	if !q.LostCredentials() {
		return nil
	}
	q.Headers = q.OwnHeaders()
	if q.Route != "" {
		q.Headers = slices.DeleteFunc(slices.Clone(q.Headers), isLostSessionID)
	}
	dropReplacedAPIKey(q)
	if strings.Contains(q.URL, job.Redacted) {
		return lostInURL(id, "url", q.URL)
	}
	return checkReplaced(id, q, redactedNames(q.Headers))
}

// checkRemovedFromWebhook returns a fault if a job's webhook has lost a credential that no request has replaced.
func checkRemovedFromWebhook(j *job.Job) error {
	if !j.Request.LostCredentials() {
		return nil
	}
	return checkReplaced(j.ID, &j.Request, "")
}

// checkReplaced returns a fault that names all missing headers: the given ones of the request, and those of its webhook.
func checkReplaced(id job.ID, q *job.Request, ofRequest string) error {
	if strings.Contains(q.WebhookURL, job.Redacted) {
		return lostInURL(id, "webhook_url", q.WebhookURL)
	}
	var rules []string
	if ofRequest != "" {
		rules = append(rules, "headers must have "+ofRequest)
	}
	if names := redactedNames(q.WebhookHeaders); names != "" {
		rules = append(rules, "webhook_headers must have "+names)
	}
	if len(rules) == 0 {
		return nil
	}
	return fault.New(fault.Conflict, "%s to redrive job %s, because %s",
		strings.Join(rules, " and "), id, CredentialsRemoved)
}

func redactedNames(headers []job.Header) string {
	var names []string
	for _, h := range headers {
		if strings.Contains(h.Value, job.Redacted) {
			names = append(names, h.Name)
		}
	}
	return strings.Join(names, ", ")
}

func lostInURL(id job.ID, field, url string) error {
	advice := "submit it as a new job"
	if field == "url" && strings.Contains(url, ".googleapis.com/") {
		advice = "send the parameter key in the header " + catalog.GoogleHeader + ", or " + advice
	}
	return fault.New(fault.Conflict, "job %s cannot be redriven, because %s from its %s %.200q; %s",
		id, CredentialsRemoved, field, url, advice)
}
