// Package protocol states the versions of the protocol between nodes.
//
// A node publishes one version: in its metadata in gossip and in Valkey, in its response to another region's probe, and
// in its census entry. It uses a feature only with the peers whose version has it. Nodes of two neighbouring releases
// work together, so a release deletes the code for all versions before the last release's.
package protocol

import "strconv"

// Version is a version of the protocol. Each has all features of the earlier ones. Its values are stored and sent to
// peers.
type Version uint8

const (
	// Oldest is the version of v0.13.0, which publishes none. It is also assumed of a peer whose version is not known yet.
	Oldest Version = 0

	// Table adds the replicated table and stored operations.
	Table Version = 1
	// RegionKeys adds the records of other regions' idempotency keys. It has come in the same release.
	RegionKeys = Table
	// Groups adds groups of jobs, also in that release.
	Groups = Table

	// Current is the version of this release.
	Current = Table
)

// Header carries the version in the response to a probe.
const Header = "X-Aquifer-Protocol"

// Has reports whether a node of version v has the features that another version has added.
func (v Version) Has(features Version) bool { return v >= features }

// String returns the version as a decimal number.
func (v Version) String() string { return strconv.Itoa(int(v)) }

// Parse is the inverse of String. It returns Oldest for any other text.
func Parse(text string) Version {
	n, err := strconv.ParseUint(text, 10, 8)
	if err != nil {
		return Oldest
	}
	return Version(n)
}
