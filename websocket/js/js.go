// Package js embeds the JavaScript client, so that a Go program can serve it to its pages.
package js

import _ "embed"

// make generate bundles these files from the modules beside this one. They are committed, so that a build needs only Go.
var (
	//go:embed generated/module.js
	module string
	//go:embed generated/replay.js
	script string
)

// Source returns one ES module that exports Session, ResumingWebSocket, replayFetch, resumeAnswer and ReplayEventSource.
func Source() string { return module }

// Script returns the classic script that replaces a page's WebSocket, fetch and EventSource.
// A route with replay serves it as /.aquifer/replay.js.
func Script() string { return script }
