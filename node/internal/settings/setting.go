// Package settings reads, checks and prints the environment variables and the YAML file of a node.
//
// The variables are declared by the struct tags of node.Config, which documents the tags. Of turns those tags into a List.
// ReadFile reads the YAML file into a File. Both collect their findings in a Report, so that an operator sees all mistakes at once.
//
// The defaults that depend on other settings, and the rules that involve several settings, are in package node.
package settings

import (
	"cmp"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// Setting is one field of a struct, with the contents of its tags.
type Setting struct {
	Section, Name, Unit, Doc string
	Default                  string // the value of envDefault, or else the description in default
	Tag                      reflect.StructTag

	min, max string // empty: no bound
	oneof    []string
	secret   string // "true" hides the whole value; "url" hides the parts of a URL that may be secret
	value    reflect.Value
}

// List holds the settings of a struct in declaration order. Its methods read and write the fields of that struct.
type List []Setting

// Of lists the settings of the struct that tree points to, and of the structs nested in it.
func Of(tree any) List { return listOf(reflect.ValueOf(tree).Elem(), "") }

func listOf(tree reflect.Value, section string) (list List) {
	for f, v := range tree.Fields() {
		tag := f.Tag
		section = cmp.Or(tag.Get("section"), section)
		switch name := tag.Get("env"); name {
		case "-":
		case "":
			list = append(list, listOf(v, section)...)
		default:
			list = append(list, Setting{
				Section: section, Name: name, Unit: tag.Get("unit"), Doc: tag.Get("doc"), Tag: tag,
				Default: cmp.Or(tag.Get("envDefault"), tag.Get("default")),
				min:     tag.Get("min"), max: tag.Get("max"), secret: tag.Get("secret"), value: v,
				oneof: splitList(tag.Get("oneof")),
			})
		}
	}
	return list
}

// index returns the position of the setting with that name, or -1.
func (l List) index(name string) int {
	return slices.IndexFunc(l, func(s Setting) bool { return s.Name == name })
}

// Check reports the settings whose values violate their tags.
func (l List) Check(r *Report) {
	for _, s := range l {
		if rule := s.violatedRule(); rule != "" {
			r.Reject(s.Name, rule, s.Text())
		}
	}
}

// violatedRule returns the rule from its tags that the setting violates, or "".
func (s Setting) violatedRule() string {
	switch {
	case s.value.CanInt():
		n := s.value.Int()
		if low, err := strconv.ParseInt(s.min, 10, 64); err == nil && n < low {
			return "a whole number, " + s.bounds()
		}
		if high, err := strconv.ParseInt(s.max, 10, 64); err == nil && n > high {
			return "a whole number, " + s.bounds()
		}
	case s.value.CanFloat():
		f := s.value.Float()
		low, errLow := strconv.ParseFloat(s.min, 64)
		high, errHigh := strconv.ParseFloat(s.max, 64)
		if math.IsNaN(f) || errLow == nil && f < low || errHigh == nil && f > high {
			return strings.TrimSuffix("a number, "+s.bounds(), ", ")
		}
	case len(s.oneof) > 0 && !slices.Contains(s.oneof, s.value.String()):
		return "one of " + strings.Join(s.oneof, ", ")
	}
	return ""
}

// bounds describes the range that the tags allow for a number. It returns "" if there is no minimum.
func (s Setting) bounds() string {
	switch {
	case s.min != "" && s.max != "":
		return s.min + " to " + s.max
	case s.min != "":
		return "at least " + s.min
	default:
		return ""
	}
}

// acceptsAuto reports whether the field is a node.AutoInt, which stores "auto" as -1.
func (s Setting) acceptsAuto() bool { return s.value.Type().Name() == "AutoInt" }

// defaultsToAuto reports whether "auto" is the setting's default, which leaves envDefault in its field.
func (s Setting) defaultsToAuto() bool { return s.Tag.Get("auto") == "true" }
