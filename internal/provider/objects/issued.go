package objects

import (
	"bytes"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/provider/contentcoding"
)

// maxIDBytes allows for LiteLLM, which encodes a deployment in each ID.
const maxIDBytes = 1024

// issuedAt has the kinds of the IDs in a response besides its own, by the operation's kind and the ID's path. The paths are exact,
// because a response also repeats text of the client, which must not gain an object by putting its ID into metadata.
var issuedAt = map[string]map[string]string{
	Responses: {
		"response.id": Responses, "output.id": Items, "response.output.id": Items, "item.id": Items,
	},
	"messages": {
		"id": "", "container.id": containers, "message.container.id": containers, "delta.container.id": containers,
	},
	"threads": {
		"thread_id": "threads", "data.content.image_file.file_id": files, "data.content.text.annotations.file_path.file_id": files,
		"content.image_file.file_id": files, "content.text.annotations.file_path.file_id": files,
	},
	files:              {"file.name": files, "name": files},
	"uploads":          {"file.id": files},
	"batches":          {"name": "batches", "output_file_id": files, "error_file_id": files},
	"fine_tuning/jobs": {"result_files": files},
	"cachedContents":   {"name": "cachedContents"},
	"fileSearchStores": {"name": "fileSearchStores"},
	Interactions:       {"interaction.id": Interactions},
	"operations":       {"name": "operations", "response.generateVideoResponse.generatedSamples.video.uri": files},
}

// outputAt has the paths of a model's output, by the operation's kind. The client sends that output back in its next turn.
var outputAt = map[string][]string{
	Responses:  {"output.", "response.output.", "item."},
	"messages": {"content.", "content_block.", "delta."},
}

// kindInOutput returns the kind of an object that one of the provider's tools names anywhere in a model's output, or "". It ignores
// what the model or the client has written.
func kindInOutput(opKind string, path []byte) string {
	var kind string
	switch {
	case bytes.HasSuffix(path, []byte(".container_id")):
		kind = containers
	case bytes.HasSuffix(path, []byte(".file_id")):
		kind = files
	default:
		return ""
	}
	text := string(path)
	if !slices.ContainsFunc(outputAt[opKind], func(root string) bool { return strings.HasPrefix(text, root) }) {
		return ""
	}
	names := strings.Split(normalize(text), ".")
	for i, name := range names {
		isToolData := name == "input" || name == "tools"
		if isToolData || isClientData(names[:i+1]) {
			return ""
		}
	}
	return kind
}

// MayCite reports whether an operation's response may name an object that it has not created. A model cites the files
// that it has read in the same way as those that it has written.
func MayCite(op Operation, ref Ref) bool {
	return ref.Kind == files && (outputAt[op.Kind] != nil || op.Kind == "threads")
}

// Watch passes each object that a successful response issues to found, before the body returns the end of its member.
func Watch(op Operation, resp *http.Response, found func(Ref)) {
	if resp.StatusCode/100 != 2 || op.Action != Create && op.Action != Use {
		return
	}
	if u, err := url.Parse(resp.Header.Get("X-Goog-Upload-Url")); err == nil && u.Query().Has("upload_id") {
		found(Ref{UploadSessions, u.Query().Get("upload_id")})
	}
	if op.Action == Use {
		found(op.Ref)
	}
	// A client chooses the bytes of a file, which other parts return, and Google also for alt=media.
	readsFile := op.Action == Use && op.Kind == files
	describesObject := op.Part == "" || op.Part == "/complete" || op.Part == "/remix" || op.Part == "/cancel" || op.Kind == "threads"
	if !describesObject || readsFile || resp.Body == http.NoBody {
		return
	}
	contentcoding.Tee(resp, NewScanner(op, found))
}

// Scanner finds the issued objects in JSON documents or server-sent events that arrive in pieces.
type Scanner struct {
	op    Operation
	found func(Ref)
	last  Ref // a stream repeats its ID

	path   []byte // the names down to the current member, each after a dot
	starts []int  // the length of path at each open object
	text   []byte // the latest string, cut off after maxIDBytes

	inString, escaped bool
	afterString       bool // the next token shows whether text is a name or a value
}

// NewScanner returns a Scanner for the responses of an operation.
func NewScanner(op Operation, found func(Ref)) *Scanner { return &Scanner{op: op, found: found} }

// Write implements io.Writer. It never fails.
func (s *Scanner) Write(p []byte) (int, error) {
	for _, c := range p {
		switch {
		case !s.inString:
			s.addToken(c)
		case c == '"' && !s.escaped:
			s.inString, s.afterString = false, true
		default:
			if s.escaped = c == '\\' && !s.escaped; !s.escaped && len(s.text) < maxIDBytes {
				s.text = append(s.text, c)
			}
		}
	}
	return len(p), nil
}

func (s *Scanner) addToken(c byte) {
	depth := len(s.starts)
	if c <= ' ' || depth == 0 && c != '{' {
		return
	}
	if s.afterString && c == ':' {
		s.path = append(append(s.path[:s.starts[depth-1]], '.'), s.text...)
	} else if s.afterString && len(s.path) > 0 {
		s.report(s.path[1:])
	}
	s.afterString = false
	switch c {
	case '"':
		s.inString, s.text = true, s.text[:0]
	case '{':
		s.starts = append(s.starts, len(s.path))
	case '}':
		s.path, s.starts = s.path[:s.starts[depth-1]], s.starts[:depth-1]
	}
}

func (s *Scanner) report(path []byte) {
	kind, listed := issuedAt[s.op.Kind][string(path)]
	if !listed && string(path) == "id" && (s.op.Part == "" || s.op.Part == "/remix") {
		kind = s.op.Kind
	} else if !listed {
		kind = kindInOutput(s.op.Kind, path)
	}
	if kind == "" || len(s.text) == 0 || kind == s.last.Kind && string(s.text) == s.last.ID {
		return
	}
	text := string(s.text)
	id := googleID(kind, text)
	if isLabel := id == text && strings.HasSuffix(string(path), "name"); !isLabel {
		s.last = Ref{kind, id}
		s.found(s.last)
	}
}
