package llm

import (
	"bytes"
	"encoding/json/v2"
	"fmt"
	"net/http"
	"slices"
	"strings"
)

// shownBytes is how much of a body a message quotes.
const shownBytes = 300

// flaw is what may be wrong with a whole body that reports no error. The endpoint decides whether it is.
type flaw uint8

const (
	noFlaw flaw = iota
	empty
	brokenOff // a stream without its last event, or a part of a JSON document
	html
	notJSON
	noResult // a JSON object without any of resultNames
)

var (
	// jsonActions lists the last path segments of the endpoints whose result is always JSON with one of resultNames. Other
	// endpoints may respond with text, audio or an image.
	jsonActions = strings.Fields(`completions messages responses embeddings generateContent streamGenerateContent`)
	resultNames = strings.Fields(`"choices" "content" "stop_reason" "output" "data" "embedding" "embeddings" "candidates" "promptFeedback"`)
	// transcriptActions lists those whose result may be any text, and is empty for silence.
	transcriptActions = strings.Fields(`transcriptions translations`)
)

// HoldsResult reports whether a status promises a result. After a 202, the result comes later.
func HoldsResult(status int) bool { return status/100 == 2 && status != http.StatusAccepted }

// Judge returns why a POST to a model provider has failed, or "" if it has succeeded. The body must be whole.
func Judge(url string, status int, h http.Header, body []byte) (failure string) {
	return Call{URL: url, ToModel: true}.Judge(status, h, body)
}

// Call is a POST to any API.
type Call struct {
	URL string
	// ToModel is set if the call is known to run a model. The result of another call may be empty, HTML or any JSON, even under a
	// path such as /messages.
	ToModel bool
}

// NewCall returns the Call for a POST with a body.
func NewCall(url string, body []byte) Call {
	namedInURL := RunsModel(http.MethodPost, url, func() bool { return false })
	return Call{URL: url, ToModel: namedInURL || Estimate(http.MethodPost, url, body).Model != ""}
}

// Judge returns why the call has failed, or "" if it has succeeded. The body must be whole.
func (c Call) Judge(status int, h http.Header, body []byte) (failure string) {
	if status/100 != 2 {
		return fmt.Sprintf("%d: %s", status, ErrorMessage(body))
	}
	r := NewInspector(h, HoldsResult(status))
	defer r.Close()
	r.Add(body, true)
	if !c.ToModel && r.events.flaw != brokenOff {
		r.events.flaw = noFlaw
	}
	if failure = r.Verdict(c.URL); failure == "" {
		return ""
	}
	return fmt.Sprintf("%d: %s", status, failure)
}

// Verdict returns why the body so far is not the result of a POST to url, or "" if nothing is wrong with it. This is the one place
// that decides whether a model call with a successful status has failed.
//
// A refusal, an empty text and a text that ends at the token limit are results. So is a stored object with an error, such as a
// fine-tuning job that has failed.
func (r *Inspector) Verdict(url string) (failure string) {
	e := &r.events
	undecodable := r.inference && r.ended && r.undecodable()
	if e.failure == nil && e.flaw == noFlaw && !undecodable {
		return ""
	}
	_, action := splitAction(url)
	_, runsModel := endpoint(http.MethodPost, url)
	wantsJSON, transcript := slices.Contains(jsonActions, action), slices.Contains(transcriptActions, action)
	switch {
	case e.failure != nil && (runsModel || e.onlyError):
		return strings.TrimSpace(e.failure.Exception + " " + ErrorMessage(e.failure.Body))
	case !runsModel:
		return ""
	case undecodable:
		return fmt.Sprint("the response cannot be decoded: ", r.decoder.Err())
	case e.flaw == html:
		return "the response is HTML: " + e.excerpt
	case transcript:
		return ""
	case e.flaw == empty && RunsModel(http.MethodPost, url, func() bool { return true }):
		return "the response is empty"
	case e.format == Document && (action == "speech" || isAudio(r.header)): // raw audio may start with a brace
		return ""
	case e.flaw == brokenOff:
		return "the response broke off before its end"
	case e.flaw == notJSON && wantsJSON:
		return "the response is not JSON: " + e.excerpt
	case e.flaw == noResult && wantsJSON:
		return "the response has no result: " + e.excerpt
	}
	return ""
}

func isAudio(h http.Header) bool { return strings.HasPrefix(h.Get("Content-Type"), "audio/") }

// hasResult reports whether the outline of a document has a member in which a model API returns its result.
func hasResult(outline []byte) bool {
	return !bytes.Contains(outline, []byte(`"choices":[]`)) && mentionsAny(outline, resultNames)
}

// ErrorMessage returns the message in the body of an error, or else the start of the body.
func ErrorMessage(body []byte) string {
	var parsed any
	_ = json.Unmarshal(body, &parsed, lenient) // it stays nil
	for _, name := range []string{"error", "message"} {
		if object, ok := parsed.(map[string]any); ok && object[name] != nil {
			parsed = object[name]
		}
	}
	if text, ok := parsed.(string); ok && strings.TrimSpace(text) != "" {
		return fmt.Sprintf("%.1000s", strings.TrimSpace(text))
	}
	return excerptOf(body)
}

// excerptOf returns the start of a body on one line.
func excerptOf(body []byte) string {
	return strings.ToValidUTF8(string(bytes.Join(bytes.Fields(body[:min(len(body), shownBytes)]), []byte(" "))), "")
}
