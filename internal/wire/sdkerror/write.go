package sdkerror

import (
	"fmt"
	"html"
	"net/http"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
)

const page = `<!doctype html>
<html lang="en">
<meta name="viewport" content="width=device-width">
<meta name="color-scheme" content="light dark">
<title>%[1]d %[2]s</title>
<body style="font-family: system-ui; max-width: 36em; margin: 4em auto; padding: 0 1em">
<h1>%[1]d %[2]s</h1>
<p>%[3]s</p>
<p><small>%[4]s</small></p>
`

// Write sends an error as JSON, or as a page if a browser will display it. It returns status.
func Write(w http.ResponseWriter, r *http.Request, status int, d Detail) int {
	if !wantsPage(r.Header) {
		httpjson.Write(w, status, New(d))
		return status
	}
	header := w.Header()
	header.Set("Content-Type", "text/html; charset=utf-8")
	header.Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	reference := d.Code + " " + header.Get("X-Aqueduct-Job-Id")
	fmt.Fprintf(w, page, status, http.StatusText(status), html.EscapeString(advice(r.Method, status, d)), html.EscapeString(reference))
	return status
}

// wantsPage recognizes a navigation. Browsers send Sec-Fetch-Mode only over HTTPS and to localhost.
func wantsPage(h http.Header) bool {
	if mode := h.Get("Sec-Fetch-Mode"); mode != "" {
		return mode == "navigate"
	}
	return strings.HasPrefix(h.Get("Accept"), "text/html,application/xhtml+xml")
}

// advice replaces the messages about backends and limits, which only an operator can use.
func advice(method string, status int, d Detail) string {
	switch {
	case d.MaybeExecuted && method != http.MethodGet:
		return "The site did not respond, but may have processed your request. Please check before you send it again."
	case status == http.StatusTooManyRequests:
		return "The site is busy. Please try again in a moment."
	case status >= http.StatusInternalServerError:
		return "The site is not available right now. Please try again in a moment."
	}
	return d.Message
}
