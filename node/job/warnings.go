package job

import (
	"encoding/json/jsontext"
	"fmt"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/didyoumean"
)

// maxFieldWarnings limits how many unknown fields Warnings names, because the warnings are also sent as response headers.
const maxFieldWarnings = 10

// minUnixMS separates Unix milliseconds from Unix seconds. It is in 1973 as the former and in the year 5138 as the latter.
const minUnixMS = 100_000_000_000

// FieldNames returns the names of the fields that a client may set in a request.
func FieldNames() []string {
	return []string{
		"user_id", "idempotent_key", "idempotency_scope", "method", "url", "pool_id", "headers", "body", "body_base64", "webhook_url",
		"max_retries", "webhook_max_retries", "timeout_ms", "cost", "execute_before", "execute_after", "delay_ms", "stream_response",
		"priority", "webhook_headers", "order_key", "group", "after",
	}
}

// UnknownFields returns the names of the fields that Parse has ignored.
func (d *Draft) UnknownFields() []string { return slices.Clone(d.fields.unknown) }

// Warnings describes the likely mistakes in the draft that do not make it invalid. Each warning is one line of ASCII text.
func (d *Draft) Warnings() []string {
	var list []string
	for i, name := range d.fields.unknown {
		if i == maxFieldWarnings {
			list = append(list, fmt.Sprintf("%d more unknown fields were ignored", len(d.fields.unknown)-i))
			break
		}
		warning := fmt.Sprintf("unknown field %+.64q was ignored", name)
		if meant := intendedField(name); meant != "" {
			warning += fmt.Sprintf("; did you mean %q?", meant)
		}
		list = append(list, warning)
	}
	if at := d.fields.executeBefore; at > 0 && at < minUnixMS {
		list = append(list, fmt.Sprintf("execute_before is a Unix time in milliseconds, so %d has passed; if it is in seconds, multiply it by 1000", at))
	}
	if d.fields.isUntypedJSON() {
		list = append(list, "body is JSON text, and is sent without a Content-Type; add the header Content-Type: application/json")
	}
	return list
}

// isUntypedJSON reports whether body is a string that holds a JSON object or array, and no header gives its type.
func (f *fields) isUntypedJSON() bool {
	body := jsontext.Value(f.body)
	if kind := body.Kind(); kind != '{' && kind != '[' {
		return false
	}
	typed := f.jsonBody || slices.ContainsFunc(f.headers, func(h Header) bool { return strings.EqualFold(h.Name, "Content-Type") })
	return !typed && body.IsValid()
}

// intendedField returns the field that an unknown name was probably meant to be, or "".
func intendedField(name string) string {
	if own := foreignField(name); own != "" {
		return own
	}
	switch plainName(name) {
	case "content":
		return "body"
	case "user", "userid", "tenant", "tenantid", "accountid":
		return "user_id"
	case "key", "idempotencykey", "dedupkey", "deduplicationid":
		return "idempotent_key"
	case "partitionkey":
		return "order_key"
	case "groupid", "groupname":
		return "group"
	case "dependson", "waitfor", "aftergroup":
		return "after"
	case "scope":
		return "idempotency_scope"
	case "uri", "endpoint", "target", "targeturl", "destination":
		return "url"
	case "verb", "httpmethod":
		return "method"
	case "callbackheaders":
		return "webhook_headers"
	case "retry", "retries", "maxattempts":
		return "max_retries"
	case "webhookretries":
		return "webhook_max_retries"
	case "timeout", "timeoutseconds":
		return "timeout_ms"
	case "deadline", "expiresat":
		return "execute_before"
	case "executeafter":
		return "execute_after"
	}
	return didyoumean.Nearest(strings.ToLower(strings.TrimSpace(name)), FieldNames())
}
