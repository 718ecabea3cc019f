package settings

import (
	"fmt"
	"slices"

	"github.com/aquifer-fleet/aquifer/internal/display"
)

// Problem describes an invalid setting. It mirrors node.Problem.
type Problem struct {
	Name, Rule, Value string
	Err               error
}

// Warning describes a questionable setting. It mirrors node.Warning.
type Warning struct{ Name, Text string }

// Report collects problems and warnings in the order in which they are found.
type Report struct {
	Problems []Problem
	Warnings []Warning
}

// Reject adds the problem "name must be rule, got value". It redacts the password of a URL, whatever the setting.
func (r *Report) Reject(name, rule string, value any) {
	r.Problems = append(r.Problems, Problem{Name: name, Rule: rule, Value: display.Value(fmt.Sprint(value))})
}

// Check calls Reject unless ok is true.
func (r *Report) Check(ok bool, name, rule string, value any) {
	if !ok {
		r.Reject(name, rule, value)
	}
}

// AddError adds the problem "name: err", unless err is nil.
func (r *Report) AddError(name string, err error) {
	if err != nil {
		r.Problems = append(r.Problems, Problem{Name: name, Err: err})
	}
}

// Warnf adds a warning.
func (r *Report) Warnf(name, format string, args ...any) {
	r.Warnings = append(r.Warnings, Warning{Name: name, Text: fmt.Sprintf(format, args...)})
}

// Has reports whether there is a problem with that name.
func (r *Report) Has(name string) bool {
	return slices.ContainsFunc(r.Problems, func(p Problem) bool { return p.Name == name })
}

// Merge adds the findings of a later step. It skips the problems of names that r has already rejected, because a value that
// could not be parsed is zero in the later step.
func (r *Report) Merge(later Report) {
	r.Problems = append(r.Problems, slices.DeleteFunc(later.Problems, func(p Problem) bool { return r.Has(p.Name) })...)
	r.Warnings = append(r.Warnings, later.Warnings...)
}
