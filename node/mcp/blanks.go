package mcp

import (
	"encoding/json/jsontext"
	"slices"
	"strconv"

	"github.com/aquifer-fleet/aquifer/internal/wire/jobjson"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// withoutBlanks removes the fields of a job that are "" or 0. Many models fill in every property of a tool's schema. The other
// values keep their bytes. Arguments that are not a JSON object are returned unchanged, for the parser to reject.
func withoutBlanks(arguments []byte) []byte {
	rest, err := jobjson.Without(arguments, isBlank)
	if err != nil {
		return arguments
	}
	return rest
}

func isBlank(name string, value jsontext.Value) bool {
	if name == "cost" || name == "timeout_ms" { // the node accepts 0 for every other number
		number, err := strconv.ParseFloat(string(value), 64)
		return err == nil && number == 0
	}
	return string(value) == `""` && slices.Contains(job.FieldNames(), name)
}
