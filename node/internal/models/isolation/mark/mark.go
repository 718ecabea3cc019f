// Package mark labels the calls of routes that isolate their users. The label is a header, so that it stays with its
// call in a batch, a handoff and a hop to another region.
package mark

import (
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// Header has a call's Access, and once the call is admitted also a space and its path under the route. The token check removes a
// client's header of this name. It reaches no backend.
const Header = "X-Aqueduct-Isolation"

// Access is what a call may do.
type Access string

// The values of Access.
const (
	// Admin may do anything. AdminForUser has also named a user, who gets the objects of the call that have no owner.
	Admin        Access = "admin"
	AdminForUser Access = "admin-for-user"
	// Checked has passed the check of its user's access. For CheckedUnstored, the provider also keeps no response.
	Checked         Access = "checked"
	CheckedUnstored Access = "checked-unstored"
	// User is for a user token's call to a route that isolates by default, until the call is checked. It then becomes
	// Lenient or LenientUnstored, which are like Checked and CheckedUnstored, but may name objects that have no owner.
	User            Access = "user"
	Lenient         Access = "lenient"
	LenientUnstored Access = "lenient-unstored"
)

// IsLenient reports whether a call may name objects that have no owner.
func (a Access) IsLenient() bool { return a == Lenient || a == LenientUnstored }

// IsUnstored reports whether the provider keeps no response of a call.
func (a Access) IsUnstored() bool { return a == CheckedUnstored || a == LenientUnstored }

// Is reports whether h is Header.
func Is(h job.Header) bool { return h.Name == Header }

// On reports whether a request is a marked call. Any other job has the headers that its client has chosen.
func On(q *job.Request) bool { return q.Route != "" && slices.ContainsFunc(q.Headers, Is) }

// Of returns the parts of a call's mark, which are empty if it has none.
func Of(q *job.Request) (_ Access, path string) {
	value, _ := q.Header(Header)
	access, path, _ := strings.Cut(value, " ")
	return Access(access), path
}

// Set marks a call. It copies the headers, because the lines of a batch share theirs.
func Set(q *job.Request, access Access, path string) {
	q.Headers = append(slices.DeleteFunc(slices.Clone(q.Headers), Is), job.Header{Name: Header, Value: string(access) + " " + path})
	slices.SortStableFunc(q.Headers, func(a, b job.Header) int { return strings.Compare(a.Name, b.Name) })
}

// Remove removes a call's mark. Like Set, it copies the headers.
func Remove(q *job.Request) { q.Headers = slices.DeleteFunc(slices.Clone(q.Headers), Is) }
