// Package js embeds the JavaScript client, so that a Go program can serve it to its pages.
package js

import (
	_ "embed"
	"regexp"
)

var (
	//go:embed aquifer.mjs
	webSocketSource string
	//go:embed secret-hash.mjs
	secretHashSource string
	//go:embed stream-handle.mjs
	streamHandleSource string
	//go:embed resume-policy.mjs
	resumePolicySource string
	//go:embed resuming-reader.mjs
	resumingReaderSource string
	//go:embed page-response.mjs
	pageResponseSource string
	//go:embed marking.mjs
	markingSource string
	//go:embed replay-fetch.mjs
	replayFetchSource string
	//go:embed event-parser.mjs
	eventParserSource string
	//go:embed event-source.mjs
	eventSourceSource string
	//go:embed socket-io.mjs
	socketIOSource string
	//go:embed replay.mjs
	replaySource string
)

// Source returns one ES module that exports Session, ResumingWebSocket, replayFetch, resumeAnswer and ReplayEventSource.
func Source() string {
	// The files share one scope, so their top-level names must differ.
	internal := secretHashSource + streamHandleSource + resumePolicySource + resumingReaderSource +
		pageResponseSource + markingSource + eventParserSource
	imports := regexp.MustCompile(`(?m)^import \{[^}]*\}.*\n`)
	return webSocketSource + withoutModuleSyntax(internal) + imports.ReplaceAllString(replayFetchSource+eventSourceSource, "")
}

// Script returns the classic script that replaces a page's WebSocket, fetch and EventSource.
// A route with replay serves it as /.aquifer/replay.js.
func Script() string {
	commentLines := regexp.MustCompile(`(?m)^ *(//.*|/\*\*|\*( .*|/)?|/\*\*[^*\n]*\*/)\n`)
	body := commentLines.ReplaceAllString(withoutModuleSyntax(Source()+socketIOSource+replaySource), "")
	return "(() => {\n\"use strict\";\n" + body + "})();\n"
}

func withoutModuleSyntax(source string) string {
	return regexp.MustCompile(`(?m)^(import|export) \{[^}]*\}.*\n|^export `).ReplaceAllString(source, "")
}
