// Package routes serves named routes. A request to /via/NAME/PATH becomes an ordinary job for the route's URL, and its client waits
// on the open connection for the target's response.
//
// Package api reads the request, and package routing turns it into a job. That job goes through the same intake, queue and worker
// as any other (submit.go), and package relay carries its response. This package holds the call meanwhile (waiter.go), decides
// when it stops waiting (give_up.go), and keeps it for a retry if its client hangs up (orphans.go). Package stats counts it.
//
// A web request obeys the same rules, but is not stored, and runs on the goroutine of its connection (web.go).
//
// No lock covers all routes. The calls to one URL or pool share a waitlist, and those of one route a stats.Recorder. Code that
// holds either lock takes no other.
package routes
