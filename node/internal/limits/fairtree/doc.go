// Package fairtree orders the plain calls that wait for one target. The call that starts next is that of the account with the least
// recent backend time, and within it that of the kind with the least.
//
//	target
//	├── known users   an account for each; the cookies that the backend has set give an address up to 16 more
//	└── strangers     together they weigh as much as all known users who wait
//	    ├── first calls   a few accounts that all strangers share, by the popularity of the URL, and by whether a browser asks
//	    └── busy          an account for each stranger who has sent more than a few calls
//
// A user is a stranger until some seconds after the first response. New addresses, cookies, credentials and user agents therefore gain no
// more than the strangers' share.
//
// An account has a flow for each kind and priority. A flow serves its oldest call first, but its newest while it overflows (flow.go). One
// person's few waiting writes keep their order (chain.go).
//
// If Ada's exports take 2 s and Bob's pages 0.2 s, Bob starts ten calls for each of Ada's. Cheap calls may pass with up
// to a fifth of the time (tree.go). A user with a token or a weight is never a stranger. A bot that names itself is one
// user at all its addresses, and weighs an eighth of any other.
//
// GraphQL queries and MCP's tool calls do not count as writes. Outside a browser, an API key's writes keep their order
// only within one first path segment, so /api/v1/notes does not wait for /api/v1/exports.
//
// The backend may have room for one kind and not for another, so each kind has a heap of its flows. Choosing a call takes logarithmic time
// in the number of accounts, for each kind that waits.
//
// The package has no clock, goroutine or lock.
package fairtree
