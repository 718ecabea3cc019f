// Package js embeds the JavaScript client, so that a Go program can serve it to its pages.
package js

import (
	_ "embed"
	"regexp"
)

var (
	//go:embed aquifer.mjs
	source string
	//go:embed socket-io.mjs
	socketIOSource string
	//go:embed replay.mjs
	replaySource string
)

// Source returns aquifer.mjs, the ES module that exports Session and ResumingWebSocket.
func Source() string { return source }

// Script returns the classic script that replaces a page's WebSocket class. A route with replay serves it as /.aquifer/replay.js.
func Script() string {
	moduleSyntax := regexp.MustCompile(`(?m)^(import|export) \{[^}]*\}.*\n|^export `)
	commentLines := regexp.MustCompile(`(?m)^ *(//.*|/\*\*|\*( .*|/)?|/\*\*[^*\n]*\*/)\n`)
	body := commentLines.ReplaceAllString(moduleSyntax.ReplaceAllString(source+socketIOSource+replaySource, ""), "")
	return "(() => {\n\"use strict\";\n" + body + "})();\n"
}
