// Package proxy makes a direct attempt for a client that waits on an open connection, and queues the job if that attempt fails.
//
// This package is the node's own machinery. node/README.md lists the packages to import.
//
// A proxied request is an ordinary job. It is stored before it is sent, and its result is recorded before the client has the
// whole response, so neither a crash nor a disconnect loses it. The queue decides whether a direct attempt may start, and
// the worker classifies its outcome. This package decides whether the client gets the response or the
// job's events. It does not serve named routes (/via), and it is no forward proxy; for those see docs/guides/routes.md and package egress.
//
// The webhook of a relayed result becomes pending when the result is recorded, but is held back while the client reads. If
// the client receives the whole response, the webhook is not sent. If the client disconnects first, it is.
package proxy
