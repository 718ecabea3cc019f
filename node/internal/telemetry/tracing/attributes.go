package tracing

import (
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/aquifer-fleet/aquifer/node/job"
)

const statusKey = attribute.Key("http.response.status_code")

func jobID(j *job.Job) attribute.KeyValue { return attribute.String("aquifer.job.id", j.ID.String()) }

// method returns the attribute for an HTTP method. A client may send any text as a method, so only standard methods are recorded.
func method(name string) attribute.KeyValue {
	switch name {
	case http.MethodGet, http.MethodHead, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete, http.MethodOptions:
	default:
		name = "_OTHER"
	}
	return attribute.String("http.request.method", name)
}

// server returns the host and the port of a URL, which are its only parts that never hold a secret.
func server(rawURL string) []attribute.KeyValue {
	u, err := url.Parse(rawURL)
	if err != nil || u.Host == "" {
		return nil
	}
	list := []attribute.KeyValue{attribute.String("server.address", u.Hostname())}
	if port, err := strconv.Atoi(u.Port()); err == nil {
		list = append(list, attribute.Int("server.port", port))
	}
	return list
}

// destination describes where a job goes.
func destination(r *job.Request) []attribute.KeyValue {
	list := append(server(r.URL), method(r.Method))
	if r.PoolID != "" {
		list = append(list, attribute.String("aquifer.pool.id", r.PoolID))
	}
	if r.Route != "" {
		list = append(list, attribute.String("aquifer.route", r.Route))
	}
	return list
}

// setOutcome records the outcome of an outgoing request. status is 0 if there was no response.
func setOutcome(span trace.Span, status int, class job.ErrorClass) {
	if status != 0 {
		span.SetAttributes(statusKey.Int(status))
	}
	switch {
	case class != "":
		setError(span, string(class))
	case status >= http.StatusBadRequest:
		setError(span, strconv.Itoa(status))
	}
}

func setError(span trace.Span, kind string) {
	span.SetAttributes(attribute.String("error.type", kind))
	span.SetStatus(codes.Error, kind)
}

// failureKind returns a job's failure reason if the reason is a code such as "cancelled". Other reasons quote errors, which may
// contain a URL.
func failureKind(reason string) string {
	if reason != "" && strings.Trim(reason, "abcdefghijklmnopqrstuvwxyz_") == "" {
		return reason
	}
	return "attempt_failed"
}
