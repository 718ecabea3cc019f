// Package crashpoint names the points between the steps of a job's life cycle, so that a test can kill the process at each one.
//
// In a normal build, Reach does nothing and costs nothing. A build with the tag crashpoints can be armed to send itself SIGKILL
// when it reaches a point.
package crashpoint

// Point is a place between two steps at which a test can kill the process.
type Point string

// The crash points, in the order in which a job reaches them.
const (
	Stored    Point = "stored"    // the job is durable but not yet acknowledged to the client
	Begun     Point = "begun"     // the attempt is recorded but not yet sent
	Answered  Point = "answered"  // the target has responded, but the response is not yet recorded
	Recorded  Point = "recorded"  // the result is recorded but not yet published
	Delivered Point = "delivered" // the webhook receiver has the result, but the delivery is not yet recorded
	Settled   Point = "settled"   // the delivery is recorded
	Redriven  Point = "redriven"  // a rerun is durable but not yet acknowledged to the client
	Requeued  Point = "requeued"  // a redelivery is durable but not yet acknowledged to the client
)

// Points lists every point.
func Points() []Point {
	return []Point{Stored, Begun, Answered, Recorded, Delivered, Settled, Redriven, Requeued}
}
