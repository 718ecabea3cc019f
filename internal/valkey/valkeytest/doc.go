// Package valkeytest runs a real Valkey for a test, on a free loopback port and in its own directory. It also provides a stub
// server for replies that a real Valkey sends only when it is unhealthy.
package valkeytest
