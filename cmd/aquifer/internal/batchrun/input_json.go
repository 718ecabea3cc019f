package batchrun

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/disk/textfile"
	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
)

// The endpoints that the formats imply.
const (
	chatEndpoint     = "/v1/chat/completions"
	messagesEndpoint = "/v1/messages"
)

var (
	plainEndpoint = regexp.MustCompile(`^/v1(/[\w-]+)+$`)
	// azureEndpoint matches a url without the version. Its groups are a deployment, which may be missing, and the operation.
	azureEndpoint = regexp.MustCompile(
		`^(?:/openai(?:/v1)?)?(?:/deployments/([\w.-]+))?(/chat/completions|/completions|/embeddings|/responses)(?:\?api-version=[\w-]+)?$`)
)

// jsonSource reads OpenAI's batch lines or Anthropic's batch requests. The first request decides which.
type jsonSource struct {
	values   *textfile.Values
	count    int
	format   format
	api      API
	endpoint string
	ids      map[[8]byte]int32 // the position of each custom_id, by its hash
}

func newJSONSource(text *bufio.Reader) (*jsonSource, error) {
	head, _ := text.Peek(4096) // the first read returns the error again
	if head = bytes.TrimSpace(head); len(head) > 0 && head[0] != '[' && head[0] != '{' {
		return nil, fmt.Errorf("the file must start with a JSON request, got %.32q; a CSV file needs --model and --prompt", head)
	}
	values := textfile.NewValues(textfile.FromPython(text), maxLineBytes, "requests", "jobs")
	return &jsonSource{values: values, ids: make(map[[8]byte]int32)}, nil
}

func (s *jsonSource) describe() (API, string) { return s.api, s.endpoint }
func (s *jsonSource) notes() []string         { return nil }

func (s *jsonSource) position(n int) string {
	if s.values.Lines() {
		return fmt.Sprint("line ", n)
	}
	return fmt.Sprint("request ", n)
}

func (s *jsonSource) next() (request, string, error) {
	for {
		s.count++
		text, err := s.values.Next()
		if err != nil {
			return request{}, s.position(s.count), err
		}
		if len(bytes.TrimSpace(text)) == 0 {
			continue
		}
		r, err := s.parse(text)
		if err != nil {
			err = badLineError{err}
		}
		return r, s.position(s.count), err
	}
}

// jsonLine has the fields of both formats.
type jsonLine struct {
	CustomID jsontext.Value `json:"custom_id"`
	Method   string         `json:"method"`
	URL      string         `json:"url"`
	Body     jsontext.Value `json:"body"`
	Params   jsontext.Value `json:"params"`
}

func (s *jsonSource) parse(text []byte) (request, error) {
	l, err := decodeLine(text)
	if err != nil {
		return request{}, err
	}
	isAzure := l.fromAzure()
	line, f, err := l.convert()
	if err != nil {
		return request{}, err
	}
	if s.format == nil {
		s.format, s.endpoint, s.api = f, line.URL, OpenAI
		if f == (anthropicFormat{}) {
			s.api = Anthropic
		} else if isAzure {
			s.api = Azure
		}
	}
	if f != s.format {
		return request{}, errors.New("all requests must have OpenAI's body or all Anthropic's params, got both")
	}
	if _, fault := line.Check(s.endpoint); fault != nil {
		if l.Params != nil && strings.HasPrefix(fault.Param, "body") {
			return request{}, errors.New(strings.Replace(fault.Message, "body", "params", 1))
		}
		return request{}, fault
	}
	sum := sha256.Sum256([]byte(line.CustomID))
	if first, seen := s.ids[[8]byte(sum[:])]; seen {
		return request{}, fmt.Errorf("custom_id must be unique, got %.64q as in %s", line.CustomID, s.position(int(first)))
	}
	s.ids[[8]byte(sum[:])] = int32(s.count) //nolint:gosec // only for the message
	return request{CustomID: line.CustomID, Body: line.Body, Row: []cell{textCell(line.CustomID)}}, nil
}

func decodeLine(text []byte) (l jsonLine, err error) {
	err = json.Unmarshal(text, &l)
	switch wrong, isWrong := errors.AsType[*json.SemanticError](err); {
	case !isWrong:
		return l, explainJSON(err)
	case wrong.JSONPointer == "":
		return l, fmt.Errorf("a request must be a JSON object, got %.32q", text)
	default:
		return l, fmt.Errorf("%s must be a string", wrong.JSONPointer.LastToken())
	}
}

// explainJSON rewords the error of decoding a value, which may be nil.
func explainJSON(err error) error {
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		return fmt.Errorf("invalid JSON at byte %d: %w", syntax.ByteOffset+1, syntax.Err)
	}
	return err
}

// fromAzure rewrites a line of Azure's for its v1 API, which takes the deployment as the model. It reports whether the line is one.
func (l *jsonLine) fromAzure() bool {
	match := azureEndpoint.FindStringSubmatch(l.URL)
	if match == nil {
		return false
	}
	l.URL = "/v1" + match[2]
	if members, err := membersOf(l.Body); err == nil && match[1] != "" {
		members = slices.DeleteFunc(members, func(m member) bool { return m.name == "model" })
		l.Body = objectOf(append(members, member{"model", []byte(textCell(match[1]))}))
	}
	return true
}

// convert returns a request of either format as OpenAI's line.
func (l jsonLine) convert() (line batchwire.Line, f format, err error) {
	line = batchwire.Line{Method: cmp.Or(strings.ToUpper(l.Method), http.MethodPost), URL: l.URL, Body: l.Body}
	switch {
	case l.CustomID != nil && json.Unmarshal(l.CustomID, &line.CustomID) != nil:
		return line, nil, fmt.Errorf("custom_id must be a string, got %.32s", l.CustomID)
	case l.Params != nil && l.Body == nil:
		line.URL, line.Body = messagesEndpoint, l.Params
		return line, anthropicFormat{}, nil
	case l.Body == nil:
		return line, nil, errors.New("a request must have custom_id, url and body (OpenAI), or custom_id and params (Anthropic); " +
			"other lines need --model")
	case !plainEndpoint.MatchString(l.URL):
		return line, nil, fmt.Errorf("url must be a path such as %s, got %.128q", chatEndpoint, l.URL)
	}
	return line, openAIFormat{}, nil
}
