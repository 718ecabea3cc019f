package routes

import (
	"context"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
)

// pollTime is how long a response must take to begin for its request to count as a long poll.
const pollTime = 5 * time.Second

// maxNoNews is the size in bytes beyond which a body is a result.
const maxNoNews = 256

var (
	// pollURL matches a URL that asks for a wait: in a segment of its path, in its last one, or in a parameter.
	pollURL = regexp.MustCompile(`(?i)[/=_-](long)?poll(ing)?([/?&]|$)|/(events|(get)?updates|_?changes|sync|subscribe|listen)/?(\?|$)|` +
		`[?&](wait|watch|timeout)\w*=`)
	// noNews matches the body of a poll that has timed out: nothing, or JSON whose lists are all empty.
	noNews = regexp.MustCompile(`^\s*(null|\[\s*\]|\{([^\[]|\[\s*\])*)?\s*$`)
)

// longPolls lets a stopping node end the long polls that would keep it running behind closed ports.
//
// The node first waits for its older requests. If a script's GET then gets its whole response only after pollTime, looks like a poll, and
// the same user asks again, later GETs of that endpoint are long polls. Timing alone cannot show that, because a report takes just as long
// and may be repeated too.
type longPolls struct {
	waited    sync.Map // a set of slowRequest
	endpoints sync.Map // a set of the results of pollEndpoint
	ending    context.Context
	end       context.CancelFunc
}

// slowRequest is a user and an endpoint that has been slow for that user.
type slowRequest struct{ user, endpoint string }

// EndLongPolls rejects the long polls that have begun during the shutdown and wait for a response, now and from now on.
func (s *Service) EndLongPolls() { s.polls.end() }

// pollEndpoint returns the request's route and path, without the segments that may be IDs or cursors. It returns "" unless the node is
// draining and the request may be a long poll.
func (r *webRequest) pollEndpoint() string {
	q := r.request
	if !r.service.isDraining() || q.Method != http.MethodGet || q.Call.Navigation || r.client.WebSocket {
		return ""
	}
	u, err := url.Parse(q.URL)
	if err != nil {
		return ""
	}
	segments := strings.Split(u.Path, "/")
	for i, segment := range segments {
		if strings.ContainsAny(segment, "0123456789") {
			segments[i] = "0"
		}
	}
	return r.route.Name + " " + strings.Join(segments, "/")
}

// notePoll learns from an attempt that has got a whole response.
func (r *webRequest) notePoll(began time.Time, resp *relay.Response) {
	endpoint := r.pollEndpoint()
	if endpoint == "" || time.Since(began) < pollTime {
		return
	}
	if looksLikePoll(r.traffic.Target, resp) { // the request's own URL has lost its query
		r.service.polls.waited.Store(slowRequest{r.request.UserID, endpoint}, nil)
	}
}

// looksLikePoll reports whether a slow request has probably waited for news, and not for the backend's work.
func looksLikePoll(rawURL string, resp *relay.Response) bool {
	if strings.HasPrefix(resp.Header.Get("Content-Disposition"), "attachment") {
		return false
	}
	small, compressed := resp.Stream == nil && len(resp.Body) <= maxNoNews, resp.Header.Get("Content-Encoding") != ""
	return pollURL.MatchString(rawURL) || small && (compressed || noNews.Match(resp.Body))
}

// endsAsPoll reports whether EndLongPolls applies to the request.
func (r *webRequest) endsAsPoll() bool {
	if r.service.polls.ending.Err() == nil {
		return false
	}
	_, found := r.service.polls.endpoints.Load(r.pollEndpoint())
	return found
}

// watchPoll aborts the attempt of a long poll after EndLongPolls, unless its response has begun.
func (r *webRequest) watchPoll(attempt *sink.Attempt, ended <-chan struct{}) {
	endpoint := r.pollEndpoint()
	if _, asksAgain := r.service.polls.waited.Load(slowRequest{r.request.UserID, endpoint}); asksAgain {
		r.service.polls.endpoints.Store(endpoint, nil)
	}
	select {
	case <-ended:
	case <-r.service.polls.ending.Done():
		if r.endsAsPoll() && !attempt.IsStreaming() {
			r.abort()
		}
	}
}
