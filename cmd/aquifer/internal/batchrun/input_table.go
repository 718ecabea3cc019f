package batchrun

import (
	"bufio"
	"cmp"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/disk/textfile"
)

// defaultMaxTokens is for Anthropic's API, which requires a limit. All of its models allow this one.
const defaultMaxTokens = 4096

// Without a template, a row has its request in one of these fields.
const promptField, messagesField = "prompt", "messages"

// placeholder matches {column}, and its escape {{column}}. JSON in a prompt does not match, because it has quotes.
var placeholder = regexp.MustCompile(`\{\{[^{}"\n]+\}\}|\{[^{}"\n]+\}`)

// requestFields look like settings of a row's request, and are not.
var requestFields = []string{"system", "temperature", "max_tokens", "max_completion_tokens", "response_format", "tools"}

// Prompt turns the rows of a table into requests.
type Prompt struct {
	API                     API
	Model, Template, System string                    // Template may be ""
	Body                    map[string]jsontext.Value // more fields of each request
	Schema                  *Schema                   // may be nil
}

// tableSource makes a request of each row.
type tableSource struct {
	Prompt
	table tableReader
	names []string // of the placeholders

	formerCounts map[key]uint32 // how often each former key has occurred
}

func placeholders(template string) (names []string) {
	for _, match := range placeholder.FindAllString(template, -1) {
		if !strings.HasPrefix(match, "{{") {
			names = append(names, strings.Trim(match, "{}"))
		}
	}
	return names
}

func newTableSource(file *bufio.Reader, encoding textfile.Encoding, p Prompt) (_ *tableSource, err error) {
	s := &tableSource{Prompt: p, names: placeholders(p.Template + "\n" + p.System), formerCounts: make(map[key]uint32)}
	columns := s.names
	if p.Template == "" {
		columns = append([]string{promptField}, columns...)
	} else if columns == nil {
		return nil, fmt.Errorf("--prompt must name a column in single braces, as in 'Summarize: {text}', got %.64q", p.Template)
	}
	s.table, err = openTable(file, encoding, columns, maxLineBytes)
	if err != nil && p.Template == "" && !isEncodingError(err) && !errors.Is(err, errFarValue) {
		err = fmt.Errorf("%w; name another column with --prompt '{name}'", err)
	}
	if sheet, ok := s.table.(*workbookReader); ok && err == nil {
		sheet.needed = columns
	}
	return s, err
}

func (s *tableSource) notes() []string {
	notes := s.table.notes()
	for _, name := range requestFields {
		if s.Template == "" && slices.Contains(s.table.columns(), name) && !slices.Contains(s.names, name) {
			notes = append(notes, fmt.Sprintf("has the field %q, which is not sent; use --system '{system}' or --body", name))
		}
	}
	return notes
}

func (s *tableSource) describe() (API, string) {
	if s.API == Anthropic {
		return s.API, messagesEndpoint
	}
	return s.API, chatEndpoint
}

func (s *tableSource) next() (request, string, error) {
	row, line, err := s.table.next()
	r, position := request{Row: row, Line: line}, fmt.Sprint("line ", line)
	if objects, ok := s.table.(*jsonReader); ok && !objects.values.Lines() {
		position = fmt.Sprint("row ", line)
	}
	if err != nil {
		return r, position, err
	}
	if r.Body, err = s.body(row); len(r.Body) > maxLineBytes {
		err = fmt.Errorf("the request must have at most %d bytes, got %d", maxLineBytes, len(r.Body))
	}
	if err != nil {
		return r, position, badLineError{err}
	}
	r.Former = s.formerRequest(row)
	return r, position, nil
}

func (s *tableSource) field(row []cell, name string) cell {
	return cellAt(row, textfile.ColumnIndex(s.table.columns(), name))
}

// expand replaces the placeholders in one pass, so braces in a field stay as they are.
func (s *tableSource) expand(template string, row []cell) string {
	return placeholder.ReplaceAllStringFunc(template, func(match string) string {
		if inner := match[1 : len(match)-1]; strings.HasPrefix(inner, "{") {
			return inner
		}
		return s.field(row, strings.Trim(match, "{}")).text()
	})
}

type message struct {
	Role    string `json:"role"`
	Content string `json:"content"`
}

// messages returns the conversation of a row, or nil if the row has no text for the prompt.
func (s *tableSource) messages(row []cell) ([]any, error) {
	hasText := false
	for _, name := range s.names {
		if s.field(row, name) == "" {
			return nil, fmt.Errorf("the row must have the field %q, got the fields %.40q", name, s.fieldsOf(row))
		}
		hasText = hasText || !s.field(row, name).isBlank()
	}
	prompt, conversation := s.field(row, promptField), s.field(row, messagesField)
	switch {
	case s.Template != "" && hasText:
		return []any{message{"user", s.expand(s.Template, row)}}, nil
	case s.Template != "":
		return nil, nil
	case strings.HasPrefix(string(conversation), "["):
		return conversationOf(conversation)
	case strings.HasPrefix(string(prompt), "["): // as in the data sets of chat models
		return conversationOf(prompt)
	case !prompt.isBlank():
		return []any{message{"user", prompt.text()}}, nil
	case !conversation.isBlank():
		return conversationOf(conversation)
	case cmp.Or(prompt, conversation) != "":
		return nil, nil
	case s.field(row, "custom_id") != "" && cmp.Or(s.field(row, "body"), s.field(row, "params")) != "":
		return nil, errors.New("a whole request takes no --model; set the model in the line")
	}
	return nil, fmt.Errorf("the row must have prompt or messages, got the fields %.40q; name one with --prompt '{name}'", s.fieldsOf(row))
}

func (s *tableSource) fieldsOf(row []cell) (names []string) {
	for i, c := range row {
		if c != "" && len(names) < 20 {
			names = append(names, s.table.columns()[i])
		}
	}
	return names
}

func conversationOf(c cell) (messages []any, _ error) {
	objects := objectsOf([]byte(c))
	if objects == nil && c != "[]" || slices.ContainsFunc(objects, func(m []member) bool { return valueOf(m, "role") == nil }) {
		return nil, fmt.Errorf("messages must be an array of objects with a role, got %.64s", c)
	}
	for _, m := range objects {
		messages = append(messages, objectOf(m))
	}
	return messages, nil
}

// body returns the request of a row, or nil if the row is not sent.
func (s *tableSource) body(row []cell) ([]byte, error) {
	messages, err := s.messages(row)
	if messages == nil {
		return nil, err
	}
	body := make(map[string]any)
	switch system := s.expand(s.System, row); {
	case system == "":
	case s.API == Anthropic:
		body["system"] = system
	default:
		messages = append([]any{message{"system", system}}, messages...)
	}
	if s.API == Anthropic {
		body["max_tokens"] = defaultMaxTokens
		if system := systemOf(messages[0]); system != nil && s.System == "" { // this API has no such role
			body["system"], messages = system, messages[1:]
		}
	}
	for name, value := range s.Body {
		body[name] = value
	}
	if s.Schema != nil {
		s.Schema.addTo(body, s.API)
	}
	maps.Copy(body, map[string]any{"model": s.Model, "messages": messages})
	return json.Marshal(body, json.Deterministic(true))
}

// systemOf returns the content of a row's own system message, or nil for another message.
func systemOf(m any) jsontext.Value {
	object, _ := m.(jsontext.Value)
	if members, _ := membersOf(object); cell(valueOf(members, "role")).text() == "system" {
		return valueOf(members, "content")
	}
	return nil
}
