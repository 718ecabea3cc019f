package traffic

import (
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/trafficwire"
)

const (
	// A route is judged by its latest intervals: as few as hold recentIntervals of them and recentRequests requests.
	recentIntervals, recentRequests = 2, 10
	// faultRequests is how many requests must have failed before a failing route is a fault of the fleet.
	faultRequests = 5
)

// Refuses reports whether a status means that a backend has refused a request. Some 4xx are the ordinary answers of an
// API to a lookup or a conditional write, but none is an answer of a model.
func Refuses(status int, method string, modelCall bool) bool {
	switch {
	case status < http.StatusBadRequest || status >= http.StatusInternalServerError:
		return false
	case modelCall:
		return true
	case status == http.StatusNotFound:
		return method == http.MethodPost
	}
	answers := []int{
		http.StatusConflict, http.StatusGone, http.StatusPreconditionFailed, http.StatusRequestedRangeNotSatisfiable,
	}
	return !slices.Contains(answers, status)
}

// recentCounts returns the requests of a node's report by which the route is judged. A latest interval without a
// failure stands alone, so that a recovery shows at once.
func recentCounts(r *trafficwire.Route) (sum trafficwire.Counts) {
	if r.LastMinute.Requests == 0 {
		return sum
	}
	for i := range slices.Backward(r.History) {
		sum.Add(&r.History[i].Counts)
		enough := len(r.History)-i >= recentIntervals && answered(&sum) >= recentRequests
		if enough || unsuccessful(&sum) == 0 {
			break
		}
	}
	return sum
}

func unsuccessful(c *trafficwire.Counts) int64 { return c.Failed + c.Refused }

// answered leaves out the requests that have ended at the node, because a failing backend is also slowed down.
func answered(c *trafficwire.Counts) int64 {
	return max(c.Requests-c.GaveUp-c.Rejected, unsuccessful(c))
}

// fail reports whether most requests get a 5xx, or nearly all get an error. The bar for a 4xx is higher, because a
// single client can cause it.
func fail(c *trafficwire.Counts) bool {
	return 2*c.Failed > answered(c) || 10*unsuccessful(c) > 9*answered(c)
}

// isFailing reports whether a route's requests fail. One user who repeats a bad request can send nearly all of them, so
// the route works as long as it serves as many users as it fails.
func isFailing(r *trafficwire.Route) bool {
	return fail(&r.Recent) && (r.ServedUsers == 0 || r.FailingUsers > r.ServedUsers)
}

// IsFault reports whether a route is failing, and so many requests have failed that it needs an operator.
func IsFault(r *trafficwire.Route) bool {
	return isFailing(r) && unsuccessful(&r.Recent) >= faultRequests
}

// countUsers counts the users of the last minute's intervals by the outcome of their latest ones.
func countUsers(intervals []interval, now time.Time) (failing, served int) {
	seen := make(map[string]bool)
	for i := len(intervals) - 1; i >= 0 && now.Sub(intervals[i].start) <= time.Minute; i-- {
		for _, row := range intervals[i].rows[byUser] {
			switch {
			case seen[row.Name] || answered(&row.Counts) == 0:
				continue
			case fail(&row.Counts):
				failing++
			default:
				served++
			}
			seen[row.Name] = true
		}
	}
	return failing, served
}

// DescribeFailure returns the cause and the remedy of a route's failures.
func DescribeFailure(r *trafficwire.Route) string {
	cause := fmt.Sprintf("%d of its latest %d requests have failed", unsuccessful(&r.Recent), answered(&r.Recent))
	var remedy string
	switch status := r.FailureStatus; {
	case status == 0:
		return cause + ", the last one without a response. Check the backend and the route's timeout."
	case status >= http.StatusInternalServerError:
		remedy = "Read the backend's log, or the provider's status page."
	case status == http.StatusUnauthorized || status == http.StatusForbidden:
		remedy = "Check the API key of the route or of its clients."
	case status == http.StatusPaymentRequired || status == http.StatusTooManyRequests:
		remedy = "Check the credit and the quota at the provider."
	default:
		remedy = "Check the route's URL, and the paths and models that its clients ask for."
	}
	return fmt.Sprintf("%s, the last one with status %d. %s", cause, r.FailureStatus, remedy)
}
