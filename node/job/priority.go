package job

import (
	"encoding/json/jsontext"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/fault"
)

// Priority orders the jobs of one tenant at one target. It does not change the tenant's share of the target.
type Priority int8

// The priorities. The zero Priority is PriorityNormal.
const (
	PriorityLow Priority = iota - 1
	PriorityNormal
	PriorityHigh
)

// String returns "high", "normal" or "low".
func (p Priority) String() string {
	switch {
	case p > PriorityNormal:
		return "high"
	case p < PriorityNormal:
		return "low"
	}
	return "normal"
}

const priorityRule = `"high", "normal" or "low"`

// ParsePriority returns the priority with the given name, in any case. An empty name means PriorityNormal. The error is a fault
// that names field.
func ParsePriority(field, name string) (Priority, error) {
	switch strings.ToLower(strings.TrimSpace(name)) {
	case "high":
		return PriorityHigh, nil
	case "normal", "":
		return PriorityNormal, nil
	case "low":
		return PriorityLow, nil
	}
	return 0, fault.New(fault.Invalid, "%s must be %s, got %.64q", field, priorityRule, name)
}

func priorityValue(v jsontext.Value) (Priority, error) {
	name, err := stringValue("priority", v)
	if err != nil {
		return 0, wrongType("priority", priorityRule, v)
	}
	return ParsePriority("priority", name)
}
