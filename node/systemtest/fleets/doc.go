// Package fleets plays generated fleets through generated faults in virtual time, and checks what their clients and backends saw
// against the manual. It has only tests. See README.md.
//
// A seed draws a plan: a fleet and a timetable of faults. A world plays the plan with real nodes on package nodetest, and records
// events. A checker turns the plan and the events into a report. All times are in seconds since the load began.
//
// The build tag fleets adds make bench-fleets, and two workarounds that make test does without: a Valkey with a preloaded clock,
// and a change to Go's runtime that lets virtual time pass while a goroutine waits for a mutex.
package fleets
