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
// The backend may have room for one kind and not for another, so each kind has a heap of its flows. Choosing a call takes logarithmic time
// in the number of accounts, for each kind that waits.
//
// The package has no clock, goroutine or lock.
package fairtree
