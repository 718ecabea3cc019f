// Package hostname parses and normalizes the host[:port] of a URL as a resolver would, so that all spellings of a host
// compare equal.
//
// This package is the node's own machinery. node/README.md lists the packages to import.
package hostname
