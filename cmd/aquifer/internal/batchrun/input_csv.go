package batchrun

import (
	"bufio"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"strings"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/aquifer-fleet/aquifer/internal/textfile"
)

// defaultMaxTokens is for Anthropic's API, which requires a limit. All of its models allow this one.
const defaultMaxTokens = 4096

// placeholder matches {column}, and its escape {{column}}. JSON in a prompt does not match, because it has quotes.
var placeholder = regexp.MustCompile(`\{\{[^{}"\n]+\}\}|\{[^{}"\n]+\}`)

// Prompt turns the rows of a CSV file into requests.
type Prompt struct {
	API                     API
	Model, Template, System string
	Body                    map[string]jsontext.Value // more fields of each request
}

// csvSource reads a CSV file.
type csvSource struct {
	Prompt
	table   *textfile.Table
	columns map[string]int // by placeholder
	format  *csvFormat
}

func newCSVSource(text *bufio.Reader, p Prompt) (*csvSource, error) {
	var names []string
	for _, match := range placeholder.FindAllString(p.Template+"\n"+p.System, -1) {
		if !strings.HasPrefix(match, "{{") {
			names = append(names, strings.Trim(match, "{}"))
		}
	}
	if names == nil {
		return nil, fmt.Errorf("--prompt must name a column in single braces, as in 'Summarize: {text}', got %.64q", p.Template)
	}
	table, err := textfile.NewTable(text, names, maxLineBytes)
	if err != nil {
		return nil, err
	}
	f := &csvFormat{requests: p.API, header: table.Header, separator: table.Separator}
	s := &csvSource{Prompt: p, table: table, columns: make(map[string]int), format: f}
	for _, name := range names {
		s.columns["{"+name+"}"] = table.Column(name)
	}
	return s, nil
}

// noteGuesses reports how the file was read, where another reading is possible.
func (s *csvSource) noteGuesses(o Options) {
	if s.table.Windows1252() {
		o.Note(o.InputName + " is not UTF-8, and was read as Windows-1252")
	}
	if line := s.table.HeaderLine(); line > 1 {
		o.Note(fmt.Sprintf("the header of %s is on line %d, and the lines above it are not sent", o.InputName, line))
	}
}

func (s *csvSource) describe() (format, string) {
	if s.API == Anthropic {
		return s.format, messagesEndpoint
	}
	return s.format, chatEndpoint
}

func (s *csvSource) next() (request, string, error) {
	row, line, err := s.table.Next()
	r, position := request{Fields: row}, fmt.Sprint("line ", line)
	if errors.As(err, new(textfile.RowError)) {
		err = badLineError{err}
	}
	if err != nil || s.isBlank(row) {
		return r, position, err
	}
	if r.Body, err = s.body(row); len(r.Body) > maxLineBytes {
		err = badLineError{fmt.Errorf("the request must have at most %d bytes, got %d", maxLineBytes, len(r.Body))}
	}
	return r, position, err
}

// isBlank reports whether a row has no text for the prompt.
func (s *csvSource) isBlank(row []string) bool {
	for _, i := range s.columns {
		if strings.TrimSpace(row[i]) != "" {
			return false
		}
	}
	return true
}

// expand replaces the placeholders in one pass, so braces in a field stay as they are.
func (s *csvSource) expand(template string, row []string) string {
	return placeholder.ReplaceAllStringFunc(template, func(match string) string {
		if i, ok := s.columns[match]; ok {
			return row[i]
		}
		return match[1 : len(match)-1]
	})
}

func (s *csvSource) body(row []string) ([]byte, error) {
	type message struct {
		Role    string `json:"role"`
		Content string `json:"content"`
	}
	body, messages := make(map[string]any), []message{{"user", s.expand(s.Template, row)}}
	switch system := s.expand(s.System, row); {
	case system == "":
	case s.API == Anthropic:
		body["system"] = system
	default:
		messages = append([]message{{"system", system}}, messages...)
	}
	if s.API == Anthropic {
		body["max_tokens"] = defaultMaxTokens
	}
	for name, value := range s.Body {
		body[name] = value
	}
	maps.Copy(body, map[string]any{"model": s.Model, "messages": messages})
	return json.Marshal(body, json.Deterministic(true))
}
