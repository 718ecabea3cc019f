package api

import (
	"maps"
	"net/http"
	"slices"
	"strings"
)

// untrustedWriter sends the response of a target that the client has chosen. It drops the headers that make a proxy in front of the node
// fetch something else, such as a private application. As a writer, it also covers what this node relays for another.
type untrustedWriter struct{ http.ResponseWriter }

// Unwrap is for http.ResponseController.
func (w untrustedWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// WriteHeader implements http.ResponseWriter.
func (w untrustedWriter) WriteHeader(status int) {
	header := w.Header()
	maps.DeleteFunc(header, func(name string, _ []string) bool { return isProxyCommand(name) })
	if slices.ContainsFunc(header["Content-Type"], isFlyReplay) {
		header.Set("Content-Type", "application/json")
	}
	w.ResponseWriter.WriteHeader(status)
}

func isProxyCommand(name string) bool {
	switch name {
	case "X-Accel-Redirect", "X-Sendfile", "X-Sendfile2", "X-Lighttpd-Send-File", "X-Reproxy-Url":
		return true
	}
	return strings.HasPrefix(name, "Fly-Replay")
}

func isFlyReplay(contentType string) bool {
	return strings.Contains(strings.ToLower(contentType), "vnd.fly.replay")
}
