// Package refusals learns which backends refuse the model calls that others serve, without reading their error messages.
//
// A status such as 400 may mean that the call is wrong, or that one backend has no credit, lacks a feature or has a short context. The
// call therefore goes to one other backend (Case). If that backend serves it, the difference is the first one's fault.
//
// Backend keeps the evidence for each model: the largest call that the backend has served, and the smallest that it has refused. Calls
// of that size then avoid it for a time, which doubles while the refusals are confirmed. A success of that size ends the avoidance.
// One user's refusals divert only that user's calls, so that no user can take a backend from the others.
//
// The package is pure: it has no clock, lock or goroutine.
//
// modelapi.MayDiffer selects the responses that open a Case. The other backend must be in the same region, and no more
// expensive.
//
// A call goes on to all other backends, and not only to one, if the backend's own API key is invalid, has no credit, or
// has too low a rate limit for this one call.
package refusals
