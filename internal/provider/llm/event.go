package llm

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"maps"
	"slices"
)

// Failure is an error that a response reports in its body, although its status is 200.
type Failure struct {
	// Body is the error as the JSON body of an error response.
	Body []byte
	// Exception is Bedrock's name of the error, which belongs in the header X-Amzn-Errortype.
	Exception string
	// AfterOutput is set if the model had generated something, so the request was executed.
	AfterOutput bool
}

// openingTypes lists the types of the events that precede a model's output: OpenAI's responses, Anthropic and Cohere. Azure sends
// response.failed without an error, and then the error.
var openingTypes = []string{
	"response.created", "response.queued", "response.in_progress", "response.failed", "keepalive", "message_start", "ping", "message-start",
}

// lenient accepts whatever JSON an SDK would.
var lenient = json.JoinOptions(jsontext.AllowInvalidUTF8(true), jsontext.AllowDuplicateNames(true))

// event has the members that tell an opening event, an output and an error apart.
type event struct {
	Type    string         `json:"type"`
	Object  string         `json:"object"`
	Error   jsontext.Value `json:"error"`
	Choices []struct {
		Delta        map[string]jsontext.Value `json:"delta"`
		Message      map[string]jsontext.Value `json:"message"`
		Text         jsontext.Value            `json:"text"`
		FinishReason jsontext.Value            `json:"finish_reason"`
		Error        jsontext.Value            `json:"error"`
	} `json:"choices"`
	ContentBlock struct {
		Type string `json:"type"`
		Text string `json:"text"`
	} `json:"content_block"`
	Output     jsontext.Value `json:"output"`
	Candidates jsontext.Value `json:"candidates"`
	Data       jsontext.Value `json:"data"`
	Done       jsontext.Value `json:"done"`

	whole bool // the event is valid JSON of the expected form
}

// parseEvent returns the members that precede the first fault of data, which may be cut off.
func parseEvent(data []byte) *event {
	v := new(event)
	v.whole = json.Unmarshal(data, v, lenient) == nil
	return v
}

const errorString = `"error"`

// mentions reports whether JSON text has a quoted string, other than as the name of a member that is null, false or "". Generated
// text cannot match unless it is that string, because JSON escapes its quotes.
func mentions(data []byte, quoted string) bool {
	for {
		before, rest, found := bytes.Cut(data, []byte(quoted[1:])) // a search that starts with a quote is slow in JSON
		if !found {
			return false
		}
		data = bytes.TrimLeft(rest, ": ")
		if !bytes.HasSuffix(before, []byte(`"`)) {
			continue
		}
		if !bytes.HasPrefix(data, []byte("null")) && !bytes.HasPrefix(data, []byte("false")) && !bytes.HasPrefix(data, []byte(`""`)) {
			return true
		}
	}
}

func mentionsAny(data []byte, quoted []string) bool {
	return slices.ContainsFunc(quoted, func(s string) bool { return mentions(data, s) })
}

// opens reports whether the event only announces a response. An unknown event does not, so that no output is ever held back.
func (v *event) opens() bool {
	switch {
	case v.Type == "content_block_start":
		return v.whole && v.ContentBlock.Type == "text" && v.ContentBlock.Text == ""
	case v.Choices == nil:
		return slices.Contains(openingTypes, v.Type)
	}
	for _, c := range v.Choices {
		unknown := c.Delta == nil && c.Text == nil
		if unknown || present(c.FinishReason) {
			return false
		}
	}
	return v.whole && !v.hasOutput()
}

// hasOutput reports whether the event has a result in one of the members that may accompany an error.
func (v *event) hasOutput() bool {
	for _, c := range v.Choices {
		if present(c.Text) || hasContent(c.Delta) || hasContent(c.Message) {
			return true
		}
	}
	return present(v.Output) || present(v.Candidates) || present(v.Data)
}

func hasContent(message map[string]jsontext.Value) bool {
	for name, value := range message {
		if name != "role" && present(value) {
			return true
		}
	}
	return false
}

// present reports whether a member has a value that is not empty.
func present(v jsontext.Value) bool {
	switch string(v) {
	case "", "null", "false", "0", `""`, "[]", "{}":
		return false
	}
	return true
}

// errorBody returns the event's error in the form that SDKs expect of an error response, or nil if the event is no error. data is
// the event's text, and named marks a server-sent event with the name "error".
func (v *event) errorBody(data []byte, named bool) []byte {
	data = bytes.TrimSpace(data)
	switch {
	case isError(v.Error) && v.whole:
		return bytes.Clone(data)
	case isError(v.Error):
		return wrapError(v.Error)
	case v.Type == "response.failed":
		return responseError(data)
	case (named || v.Type == "error" || v.Object == "error") && v.whole:
		return wrapError(data)
	case named:
		text, _ := jsontext.AppendQuote(nil, data) // invalid UTF-8 is replaced
		return wrapError(text)
	}
	for _, c := range v.Choices {
		if isError(c.Error) { // OpenRouter
			return wrapError(c.Error)
		}
		if string(c.FinishReason) == errorString {
			return wrapError([]byte(`{"message":"the model stopped with the finish_reason error"}`))
		}
	}
	return nil
}

// isError reports whether a member named "error" reports one. Some gateways add an error with empty members to every response.
func isError(v jsontext.Value) bool {
	if v.Kind() != '{' {
		return present(v)
	}
	var members map[string]jsontext.Value
	_ = json.Unmarshal(v, &members, lenient) // v is a valid object
	return slices.ContainsFunc(slices.Collect(maps.Values(members)), present)
}

// responseError returns the error of OpenAI's event response.failed, or nil if it names none.
func responseError(data []byte) []byte {
	var failed struct {
		Response struct {
			Error jsontext.Value `json:"error"`
		} `json:"response"`
	}
	_ = json.Unmarshal(data, &failed) // the event may be cut off after its error
	if !present(failed.Response.Error) {
		return nil
	}
	return wrapError(failed.Response.Error)
}

func wrapError(value []byte) []byte { return slices.Concat([]byte(`{"error":`), value, []byte("}")) }
