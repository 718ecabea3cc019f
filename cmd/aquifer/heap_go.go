//go:build !cgo

package main

// gcPercent allows about as much heap growth between collections as in a cgo build. Without cgo, Pebble's in-memory tables make up
// most of the live heap. Half this value costs 3% more CPU per job. paceCollector raises it under load. GOGC overrides it.
const gcPercent = 80
