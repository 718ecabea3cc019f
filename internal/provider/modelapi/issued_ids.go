package modelapi

import (
	"bytes"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/provider/contentcoding"
)

// providerID matches the start of the IDs that providers issue. Other APIs also have /files and /conversations, and their
// replicas share a database, so their IDs must not bind a call to one backend.
var providerID = regexp.MustCompile(`^((resp|conv|file|cfile|upload|batch|msgbatch|vs|skill|eval|cntr|container|thread|asst|video|v1)_|` +
	`(file|assistant|ftjob)-)`)

// IsHostedID reports whether an ID is that of an object that inference servers do not store. They store only responses.
func IsHostedID(id string) bool { return !strings.HasPrefix(id, "resp_") && providerID.MatchString(id) }

// A StateRecorder gets the state that a response issues, possibly more than once.
type StateRecorder interface {
	// FoundID reports the ID of a stored object.
	FoundID(id string)
	// FoundContent reports the mark of account-bound content.
	FoundContent(mark string)
}

// WatchState wraps resp.Body if a request for path can issue the IDs of stored objects or, with withContent, account-bound content.
// Read reports each to r before it returns the bytes that complete it. The caller must close the body.
func WatchState(resp *http.Response, path string, withContent bool, r StateRecorder) {
	withIDs, withContent := issuesIDs(path), withContent && carriesContent(path)
	if resp.StatusCode/100 != 2 || !withIDs && !withContent {
		return
	}
	if id := uploadID(resp.Header.Get("X-Goog-Upload-Url")); id != "" {
		r.FoundID(id)
	}
	mediaType, _, _ := strings.Cut(resp.Header.Get("Content-Type"), ";")
	if mediaType != "application/json" && mediaType != "text/event-stream" {
		return
	}
	contentcoding.Tee(resp, &idScanner{recorder: r, withIDs: withIDs, withContent: withContent})
}

// MayIssueState reports whether WatchState reads a response to a request for path.
func MayIssueState(path string, withContent bool) bool {
	return issuesIDs(path) || withContent && carriesContent(path)
}

func issuesIDs(path string) (issues bool) {
	path, _, _ = strings.Cut(path, "?")
	if strings.HasSuffix(path, "/content") || strings.HasSuffix(path, ":download") { // a file's own bytes
		return false
	}
	for segment := range strings.SplitSeq(path, "/") {
		issues = issues || isCollection(segment)
	}
	return issues || strings.HasSuffix(path, ":batchGenerateContent") || strings.HasSuffix(path, ":asyncBatchEmbedContent")
}

// idScanner finds IDs in JSON or server-sent events that arrive in pieces. Generated text cannot match, because it is inside a string.
type idScanner struct {
	stringTokenizer
	recorder             StateRecorder
	withIDs, withContent bool
	last                 string // a stream repeats its response's ID
}

// Write implements io.Writer.
func (s *idScanner) Write(p []byte) (int, error) {
	if !s.withIDs && s.lacksContent(p) {
		return len(p), nil
	}
	for _, c := range p {
		if endsValue := s.add(c); endsValue {
			s.report()
		}
	}
	return len(p), nil
}

// lacksContent reports whether p is whole events without account-bound content, as nearly all of a stream is.
func (s *idScanner) lacksContent(p []byte) bool {
	startsEvent := !s.inString && (bytes.HasPrefix(p, []byte("event:")) || bytes.HasPrefix(p, []byte("data:")))
	whole := startsEvent && bytes.HasSuffix(p, []byte("\n"))
	return whole && !bytes.Contains(p, []byte(signatureName)) && !bytes.Contains(p, []byte(encryptedPrefix))
}

// report passes the latest value to the recorder if it is an ID or content.
func (s *idScanner) report() {
	if s.withContent && len(s.value) > 0 && (isContent(s.name, s.value) || string(s.name) == signatureName) {
		s.recorder.FoundContent(markOf(s.value))
	}
	if !s.withIDs || len(s.value) > maxIDBytes {
		return
	}
	var id []byte
	switch string(s.name) {
	case "id", "file_id", "output_file_id", "error_file_id", "container_id", "thread_id":
		if providerID.Match(s.value) {
			id = s.value
		}
	case "name", "responsesFile":
		if slices.ContainsFunc([]string{"files/", "cachedContents/", "batches/", "fileSearchStores/", "projects/"}, s.valueHasPrefix) {
			id = resourceID(s.value)
		}
	}
	if len(id) > 0 && string(id) != s.last {
		s.last = string(id)
		s.recorder.FoundID(s.last)
	}
}

func (s *idScanner) valueHasPrefix(prefix string) bool {
	return bytes.HasPrefix(s.value, []byte(prefix))
}
