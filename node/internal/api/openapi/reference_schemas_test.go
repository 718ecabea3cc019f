package openapi

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/testkit/manual"
)

func (r *renderer) writeSchema(name string) {
	s := r.Components.Schemas[name]
	r.paragraph("###", name)
	r.paragraph(s.Description)
	rows := r.fields(s, "")
	for _, part := range s.AllOf {
		if part.Ref != "" {
			r.paragraph("It has the fields of", r.typeOf(part)+", and these:")
		}
		rows = append(rows, r.fields(part, "")...)
	}
	if s.Properties == nil && s.AllOf == nil {
		r.paragraph("Type:", r.typeOf(s)+".")
	}
	r.text.WriteString(manual.Table(rows, "Field", "Type", "Meaning"))
	var events [][]string
	for _, e := range s.Events {
		events = append(events, []string{manual.Code(e.name), r.schemaLink(e.value)})
	}
	r.text.WriteString(manual.Table(events, "Event", "Data"))
}

// fields returns a row for each field of s, and for each field of the unnamed objects in it. prefix starts their names.
func (r *renderer) fields(s *schema, prefix string) (rows [][]string) {
	if s.Items != nil {
		return r.fields(s.Items, strings.TrimSuffix(prefix, ".")+"[].")
	}
	for _, p := range s.Properties {
		rows = append(rows, []string{manual.Code(prefix + p.name), r.fieldType(p.value, slices.Contains(s.Required, p.name)), p.value.Description})
		rows = append(rows, r.fields(p.value, prefix+p.name+".")...)
	}
	return rows
}

// fieldType describes the type of a field or a parameter, with its limits.
func (r *renderer) fieldType(s *schema, required bool) string {
	parts := []string{r.typeOf(s)}
	number := func(f *float64) string { return strconv.FormatFloat(*f, 'f', -1, 64) }
	switch {
	case s.Minimum != nil && s.Maximum != nil:
		parts = append(parts, number(s.Minimum)+" to "+number(s.Maximum))
	case s.Minimum != nil:
		parts = append(parts, "at least "+number(s.Minimum))
	case s.Maximum != nil:
		parts = append(parts, "at most "+number(s.Maximum))
	case s.MaxLength > 0:
		parts = append(parts, fmt.Sprint("at most ", s.MaxLength, " bytes"))
	case s.MaxItems > 0:
		parts = append(parts, fmt.Sprint("at most ", s.MaxItems))
	}
	if s.Default != nil {
		parts = append(parts, fmt.Sprintf("default `%v`", s.Default))
	}
	if required {
		parts = append(parts, "required")
	}
	return strings.Join(parts, "; ")
}

func (r *renderer) typeOf(s *schema) string {
	var alternatives []string
	switch {
	case s.Ref != "":
		return r.schemaLink(s.Ref.name())
	case s.Items != nil:
		return "array of " + r.typeOf(s.Items)
	case s.AdditionalProperties.schema != nil:
		return "map of " + r.typeOf(s.AdditionalProperties.schema)
	case s.Enum != nil:
		for _, value := range s.Enum {
			alternatives = append(alternatives, fmt.Sprint(value))
		}
		return manual.Code(alternatives...)
	case s.AnyOf != nil || s.OneOf != nil:
		for _, alternative := range slices.Concat(s.AnyOf, s.OneOf) {
			alternatives = append(alternatives, r.typeOf(alternative))
		}
	case s.Type == nil:
		return "any JSON"
	default:
		alternatives = strings.Fields(strings.Trim(fmt.Sprint(s.Type), "[]"))
	}
	return strings.Join(alternatives, " or ")
}

// schemaLink returns a link to a schema, and schedules the schema's section.
func (r *renderer) schemaLink(name string) string {
	if !slices.Contains(r.schemas, name) {
		r.schemas = append(r.schemas, name)
	}
	return link(name)
}
