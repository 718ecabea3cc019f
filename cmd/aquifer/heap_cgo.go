//go:build cgo

package main

// gcPercent lets the heap grow to four times its live size between collections. That yields over 10% more jobs a second than the
// default of 100. It costs little memory, because with cgo Pebble's in-memory tables are outside the Go heap. GOGC overrides it.
const gcPercent = 300
