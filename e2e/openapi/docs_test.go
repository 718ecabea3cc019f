package openapi

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
)

const notAPI = ""

// blockSchemas names the schema of each json or http block of a page, in order. Such a block has no command that names its route.
var blockSchemas = map[string][]string{
	"agents.md":             {notAPI, "JSONRPCResponse"},
	"control-plane.md":      {notAPI},
	"jobs.md":               {"GroupResults"},
	"pacing.md":             {notAPI},
	"routes.md":             {"SDKError"},
	"webhooks.md":           {"WebhookPayload"},
	"websocket-protocol.md": {"ReplayGap"},
}

func TestDocumentedExamplesFit(t *testing.T) {
	c := &checker{doc: loadStrict(t)}
	paths, _ := filepath.Glob("../../docs/*/*.md") // the pattern is valid
	for _, path := range append(paths, "../../README.md", "../../docs/tutorial.md") {
		page, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if err := c.checkPage(filepath.Base(path), string(page)); err != nil {
			t.Error(err)
		}
	}
	t.Logf("checked %d requests and %d JSON values", c.requests, c.values)
	if c.requests < 40 || c.values < 40 {
		t.Error("the parser has missed examples")
	}
}

func TestWrongExamplesAreReported(t *testing.T) {
	const submit = `curl localhost:8080/jobs -d '{"user_id": "a", "method": "GET"`
	c := &checker{doc: loadStrict(t)}
	for _, tt := range []struct{ session, want string }{
		{"curl localhost:8080/queues", "no operation"},
		{"curl -X PUT localhost:8080/jobs/1", "no operation"},
		{"curl 'localhost:8080/jobs?colour=red'", "colour"},
		{"curl 'localhost:8080/jobs?limit=500'", "limit"},
		{"curl localhost:8080/cluster/owner", "user_id"},
		{"curl localhost:8080/jobs -H 'X-Aqueduct-Colour: red'", "Colour"},
		{submit + `, "colour": 1}'`, "colour"},
		{submit + `, "max_retries": "many"}'`, "max_retries"},
		{submit + "}'\n" + `{"job_id": "1", "status": "queued", "colour": 1}`, "colour"},
		{submit + "}'\n" + `{"job_id": "1"}`, "status"},
		{submit + "}'\nHTTP/1.1 202 Accepted\n\n" + `{"job_id": "1", "status": "queued"}`, "202"},
		{strings.Replace(submit, "jobs", "proxy", 1) + "}'\n" + `{"job_id": "1", "status": "queued", "colour": 1}`, "colour"},
		{"curl localhost:8080/jobs\n" + `{"error": "no", "colour": 1}`, "colour"},
		{"curl localhost:8080/jobs/1/stream\nevent: closing\n" + `data: {"reason": "shutdown", "colour": 1}`, "colour"},
		{"curl localhost:8080/jobs/1/stream\nevent: paused\ndata: {}", "paused"},
	} {
		err := c.checkPage("page.md", "```console\n$ "+tt.session+"\n```\n")
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: got %v, want an error about %s", tt.session, err, tt.want)
		}
	}
}

// checker compares examples with the document.
type checker struct {
	doc              *openapi3.T
	requests, values int
}

func (c *checker) checkPage(name, page string) error {
	var errs []error
	schemas := blockSchemas[name]
	for _, b := range codeBlocks(page) {
		var err error
		switch b.language {
		case "sh", "console":
			for _, e := range exchanges(b) {
				err = errors.Join(err, c.checkExchange(e))
			}
		case "json", "http":
			if len(schemas) == 0 {
				err = errors.New("name the block's schema, or notAPI, in blockSchemas")
				break
			}
			if _, body, _ := strings.Cut("\n"+b.text, "\n{"); schemas[0] != notAPI {
				err = c.checkJSON(c.doc.Components.Schemas[schemas[0]].Value, "{"+body)
			}
			schemas = schemas[1:]
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("%s:%d: %w", name, b.line, err))
		}
	}
	return errors.Join(errs...)
}

// checkJSON validates the JSON value at the start of text, without the top-level fields in ignored.
func (c *checker) checkJSON(schema *openapi3.Schema, text string, ignored ...string) error {
	c.values++
	var object map[string]any
	if err := json.NewDecoder(strings.NewReader(text)).Decode(&object); err != nil {
		return err
	}
	for _, name := range ignored {
		delete(object, name)
	}
	return schema.VisitJSON(object, openapi3.EnableJSONSchema2020())
}

var (
	pathParameter = regexp.MustCompile(`\{\w+\}`)
	badRequest    = regexp.MustCompile(`HTTP/1.1 (400|413)`)
	ignoredField  = regexp.MustCompile(`unknown field \\"(\w+)\\" was ignored`)
	// outputPart matches a status line, an event up to its data, or the start of a JSON object.
	outputPart = regexp.MustCompile(`(?m)^HTTP/1.1 (\d+)|^event: (\w+)\ndata: \{|^\{`)
)

func (c *checker) checkExchange(e exchange) error {
	c.requests++
	for _, path := range c.doc.Paths.InMatchingOrder() {
		pattern := pathParameter.ReplaceAllString(strings.Replace(path, "{path}", ".*", 1), "[^/]+")
		item := c.doc.Paths.Value(path)
		if op := item.GetOperation(e.method); op != nil && regexp.MustCompile("^"+pattern+"$").MatchString(e.url.Path) {
			return errors.Join(c.checkRequest(e, op, slices.Concat(item.Parameters, op.Parameters)), c.checkOutput(e.output, op))
		}
	}
	return fmt.Errorf("no operation matches %s %s", e.method, e.url.Path)
}

func (c *checker) checkRequest(e exchange, op *openapi3.Operation, params openapi3.Parameters) error {
	if badRequest.MatchString(e.output) { // the page shows a mistake on purpose
		return nil
	}
	err := checkParameters(e, params)
	if e.body == "" || e.body[0] == '@' || e.body[0] == '$' { // the page does not show a body from a file or a variable
		return err
	}
	if op.RequestBody == nil {
		return fmt.Errorf("%s has no request body", op.OperationID)
	}
	var ignored []string
	for _, m := range ignoredField.FindAllStringSubmatch(e.output, -1) {
		ignored = append(ignored, m[1])
	}
	return errors.Join(err, c.checkJSON(op.RequestBody.Value.Content["application/json"].Schema.Value, e.body, ignored...))
}

func checkParameters(e exchange, params openapi3.Parameters) (err error) {
	query, header := e.url.Query(), e.header.Clone()
	for _, ref := range params {
		p, values := ref.Value, []string(nil)
		switch p.In {
		case openapi3.ParameterInQuery:
			values = query[p.Name]
			query.Del(p.Name)
		case openapi3.ParameterInHeader:
			values = header.Values(p.Name)
			header.Del(p.Name)
		default:
			continue
		}
		if p.Required && len(values) == 0 {
			err = errors.Join(err, fmt.Errorf("the parameter %s is missing", p.Name))
		}
		for _, text := range values {
			var value any = text
			if n, notNumber := strconv.ParseFloat(text, 64); notNumber == nil && p.Schema.Value.Type.Is("integer") {
				value = n
			}
			if invalid := p.Schema.Value.VisitJSON(value); invalid != nil {
				err = errors.Join(err, fmt.Errorf("the parameter %s: %w", p.Name, invalid))
			}
		}
	}
	for name := range query {
		err = errors.Join(err, fmt.Errorf("the query parameter %s is not described", name))
	}
	for name := range header {
		if strings.HasPrefix(name, "X-Aq") && name != "X-Aqueduct-Token" {
			err = errors.Join(err, fmt.Errorf("the header %s is not described", name))
		}
	}
	return err
}

// checkOutput validates the JSON objects and events in the output of curl. Fragments that grep has cut out are not checked.
func (c *checker) checkOutput(output string, op *openapi3.Operation) (err error) {
	if strings.Contains(output, "X-Aquifer-Target-Response") {
		return nil
	}
	status := 0
	for _, m := range outputPart.FindAllStringSubmatchIndex(output, -1) {
		object := output[m[1]-1:]
		switch {
		case m[2] >= 0:
			status, _ = strconv.Atoi(output[m[2]:m[3]])
		case m[4] >= 0:
			err = errors.Join(err, c.checkEvent(output[m[4]:m[5]], object))
		default:
			err = errors.Join(err, c.checkResponse(op, status, object))
		}
	}
	return err
}

func (c *checker) checkEvent(name, data string) error {
	events, _ := c.doc.Components.Schemas["EventStream"].Value.Extensions["x-events"].(map[string]any)
	schema, ok := events[name].(string)
	if !ok {
		return fmt.Errorf("the event %s is not described", name)
	}
	return c.checkJSON(c.doc.Components.Schemas[schema].Value, data)
}

// checkResponse validates a response body. status is 0 if the page does not show the status.
func (c *checker) checkResponse(op *openapi3.Operation, status int, body string) error {
	response := op.Responses.Status(status)
	if response == nil && (status >= http.StatusBadRequest || status == 0 && strings.HasPrefix(body, `{"error"`)) {
		response = op.Responses.Default()
	}
	for code := http.StatusOK; response == nil && status == 0 && code <= http.StatusAccepted; code++ {
		response = op.Responses.Status(code)
	}
	if response == nil || response.Value.Content["application/json"] == nil {
		return fmt.Errorf("%s has no JSON response with status %d", op.OperationID, status)
	}
	schema := response.Value.Content["application/json"].Schema.Value
	if len(schema.AnyOf) > 0 { // the node's own response, because the other alternative is the target's and allows everything
		schema = schema.AnyOf[0].Value
	}
	return c.checkJSON(schema, body)
}
