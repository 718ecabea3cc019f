// Package quota holds the state of a quota's owner: one credential and model at one backend. A State answers two questions.
//
// When may this call start? State.Wait takes the longest of the waits for the limits that the backend reports
// (reported_limit.go), for the pause after its rejections (throttle.go), and for the ramp of queued jobs (ramp.go).
//
// Can waiting still help? State.Prospect says no once the backend has rejected every call for long enough (stall.go).
//
// Several owners may share one quota, which a Sharing finds out (sharing.go). Configured holds the limits that the operator has
// set for a backend.
//
// The package has no clock, lock or goroutine. The caller passes in the time and serializes its calls.
//
// # Guarantees
//
//   - A waiting client's call is delayed only by what the backend has said: a limit that is used up, or a rejection.
//   - A call that would have to wait beyond Demand.StartBy starts at once, so that the backend decides.
//   - A sporadic rejection delays no other call, and a pause does not delay a call of less than half the rejected size.
//   - The rejections of one or two subjects delay no call with another subject, unless the owner reports its limits.
//   - A stalled owner ends its own pause. The first accepted call that was sent during the rejections ends the stall.
//
// # Constants
//
// No constant was fitted to a real provider. Each says what it must satisfy, or that it is a judgement. Together they are
// measured against simulated providers: by TestCallsThatExceedTheQuotaTakeTheLeastTime in package pace, which allows 1.15 times
// the least possible time, and by the SDK workloads of make e2e-sdk.
package quota
