// Package js embeds the JavaScript client, so that a Go program can serve it to its pages.
package js

import _ "embed"

//go:embed aquifer.mjs
var source string

// Source returns aquifer.mjs, the ES module that exports Session and ResumingWebSocket.
func Source() string { return source }
