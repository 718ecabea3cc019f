package openapi

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/testkit/manual"
)

func TestReferenceOfAPI(t *testing.T) {
	r := renderer{spec: readSpec(t), shownAt: map[reference]string{}, errors: map[string]string{}}
	for _, tag := range r.Tags {
		r.writeSection(tag.Name, tag.Description)
	}
	r.paragraph("## Schemas")
	for i := 0; i < len(r.schemas); i++ { //nolint:intrange // a schema adds those that it links to
		r.writeSchema(r.schemas[i])
	}
	for name := range r.Components.Schemas {
		if !slices.Contains(r.schemas, name) {
			t.Errorf("no operation uses the schema %s", name)
		}
	}
	anchors := manual.Anchors(r.text.String())
	for i, anchor := range anchors {
		if slices.Contains(anchors[:i], anchor) {
			t.Errorf("two headings have the anchor %s", anchor)
		}
	}
	manual.Check(t, "api.md", "errors", manual.WithLinks(r.errorTable()))
	manual.Check(t, "api.md", "operations", manual.WithLinks(r.text.String()))
}

// renderer writes the document as Markdown.
type renderer struct {
	spec
	text    strings.Builder
	shownAt map[reference]string // for each shared parameter or response, the heading of the first operation that has it
	errors  map[string]string    // the descriptions of the shared error responses, by status
	schemas []string             // in the order of their first links
}

// endpoint is an operation with its method and path.
type endpoint struct {
	heading, path string
	operation
}

const otherStatus = "Other"

func link(heading string) string { return "[" + heading + "](#" + manual.Anchor(heading) + ")" }

// paragraph joins the texts. An empty line in one of them starts another paragraph.
func (r *renderer) paragraph(texts ...string) {
	for text := range strings.SplitSeq(strings.Join(texts, " "), "\n\n") {
		if words := strings.Fields(text); len(words) > 0 {
			r.text.WriteString(strings.Join(words, " ") + "\n\n")
		}
	}
}

// endpoints returns the operations of a tag by path, and those under the tag's own path first. The requests that the node sends come last.
func (r *renderer) endpoints(tag string) (list []endpoint) {
	for _, p := range r.Paths {
		list = append(list, p.value.endpoints(p.name)...)
	}
	sortKey := func(e endpoint) string { return strings.Replace(e.path, "/"+tag, " ", 1) }
	slices.SortStableFunc(list, func(a, b endpoint) int { return cmp.Compare(sortKey(a), sortKey(b)) })
	for _, w := range r.Webhooks {
		list = append(list, endpoint{heading: "Callback " + w.name, operation: *w.value.Post})
	}
	return slices.DeleteFunc(list, func(e endpoint) bool { return e.Tags[0] != tag })
}

// endpoints returns the path's operations. A path with a summary of its own treats all methods alike, and is shown once.
func (p pathItem) endpoints(path string) (list []endpoint) {
	methods := ordered[*operation]{{"POST", p.Post}, {"GET", p.Get}, {"PUT", p.Put}, {"PATCH", p.Patch}, {"DELETE", p.Delete}}
	for _, m := range methods {
		if m.value == nil {
			continue
		}
		e := endpoint{m.name + " " + path, path, *m.value}
		e.Parameters = slices.Concat(p.Parameters, e.Parameters)
		if p.Summary != "" {
			e.heading, e.Summary, e.Description = "ANY "+path, p.Summary, p.Description
			return []endpoint{e}
		}
		list = append(list, e)
	}
	return list
}

func (r *renderer) writeSection(tag, description string) {
	r.paragraph("##", strings.ToUpper(tag[:1])+tag[1:])
	r.paragraph(description)
	endpoints := r.endpoints(tag)
	var index [][]string
	for _, e := range endpoints {
		index = append(index, []string{link(e.heading), e.Summary})
	}
	r.text.WriteString(manual.Table(index, "Operation", "Purpose"))
	for _, e := range endpoints {
		r.paragraph("###", e.heading)
		r.paragraph(e.Summary+".", e.Description)
		if e.path != "" {
			r.paragraph("Access:", access(*cmp.Or(e.Security, &r.Security))+".")
		}
		r.writeParameters(e)
		r.writeBody(e.RequestBody)
		r.writeResponses(e)
	}
}

// access names the token that a list of security requirements asks for.
func access(requirements []map[string][]string) string {
	if len(requirements) == 0 || len(requirements[0]) == 0 {
		return "no token"
	}
	if role := requirements[0]["bearerToken"]; role != nil {
		return strings.Replace(role[0], "api", "API", 1) + " token"
	}
	return "API token, in `X-Aqueduct-Token`"
}

// writeParameters describes a shared parameter only at the first operation that has it, and links there from the others.
func (r *renderer) writeParameters(e endpoint) {
	var rows [][]string
	shared := map[string][]string{}
	for _, p := range e.Parameters {
		ref := p.Ref
		if ref != "" {
			p = r.Components.Parameters[ref.name()]
		}
		switch first := r.shownAt[ref]; {
		case p.In == "path" && p.Description == "":
		case first != "":
			shared[first] = append(shared[first], p.Name)
		default:
			rows = append(rows, []string{manual.Code(p.Name), p.In, r.fieldType(p.Schema, p.Required), p.Description})
			if ref != "" {
				r.shownAt[ref] = e.heading
			}
		}
	}
	r.text.WriteString(manual.Table(rows, "Parameter", "In", "Type", "Meaning"))
	for _, first := range slices.Sorted(maps.Keys(shared)) {
		r.paragraph("Parameters as in", link(first)+":", manual.Code(shared[first]...)+".")
	}
}

func (r *renderer) writeBody(body *message) {
	if body == nil {
		return
	}
	if body.Ref != "" {
		body = new(r.Components.RequestBodies[body.Ref.name()])
	}
	r.paragraph("Body:", r.content(*body)+".", body.Description)
	r.text.WriteString(manual.Table(r.fields(body.Content[0].value.Schema, ""), "Field", "Type", "Meaning"))
}

// writeResponses only lists the statuses of the shared error responses, which errorTable describes.
func (r *renderer) writeResponses(e endpoint) {
	var rows, headers, fields [][]string
	var errors []string
	for _, m := range e.Responses {
		status, response, ref := strings.Replace(m.name, "default", otherStatus, 1), m.value, m.value.Ref
		if ref != "" {
			response = r.Components.Responses[ref.name()]
		}
		if ref != "" && status >= "400" {
			r.errors[status] = response.Description
			if status != otherStatus {
				errors = append(errors, status)
			}
			continue
		}
		if first := r.shownAt[ref]; first != "" && len(response.Headers) > 0 {
			response.Description, response.Headers = response.Description+" The headers are those of "+link(first)+".", nil
		} else if ref != "" {
			r.shownAt[ref] = e.heading
		}
		rows = append(rows, []string{status, r.content(response), response.Description})
		for _, h := range response.Headers {
			if row := []string{manual.Code(h.name), r.typeOf(h.value.Schema), h.value.Description}; !containsRow(headers, row) {
				headers = append(headers, row)
			}
		}
		for _, c := range response.Content {
			fields = append(fields, r.fields(c.value.Schema, "")...)
		}
	}
	r.text.WriteString(manual.Table(rows, "Status", "Body", "Meaning"))
	r.text.WriteString(manual.Table(headers, "Response header", "Type", "Meaning"))
	r.text.WriteString(manual.Table(fields, "Response field", "Type", "Meaning"))
	if len(errors) > 0 {
		r.paragraph(link("Errors")+":", strings.Join(errors, ", ")+".")
	}
}

func containsRow(rows [][]string, row []string) bool {
	return slices.ContainsFunc(rows, func(other []string) bool { return slices.Equal(other, row) })
}

// content describes the forms that a body may have.
func (r *renderer) content(m message) string {
	var forms []string
	for _, c := range m.Content {
		switch s := c.value.Schema; {
		case c.name == "application/json":
			forms = append(forms, r.typeOf(s))
		case c.name == "*/*":
			forms = append(forms, "any bytes")
		case s.Ref != "":
			forms = append(forms, fmt.Sprintf("%s as `%s`", r.typeOf(s), c.name))
		default:
			forms = append(forms, manual.Code(c.name))
		}
	}
	return strings.Join(forms, " or ")
}

// errorTable describes the shared error responses. The default response has a paragraph "STATUS: cause" for each remaining status.
func (r *renderer) errorTable() string {
	for text := range strings.SplitSeq(r.errors[otherStatus], "\n\n") {
		status, cause, _ := strings.Cut(text, ": ")
		r.errors[status] = cause
	}
	delete(r.errors, otherStatus)
	var rows [][]string
	for _, status := range slices.Sorted(maps.Keys(r.errors)) {
		rows = append(rows, []string{status, r.errors[status]})
	}
	return manual.Table(rows, "Status", "Cause")
}
