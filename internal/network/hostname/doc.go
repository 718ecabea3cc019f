// Package hostname parses and normalizes the host[:port] of a URL as a resolver would, so that all spellings of a host
// compare equal.
package hostname
