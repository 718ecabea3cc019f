package node

import (
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/spelling"
	"github.com/aquifer-fleet/aquifer/node/client"
)

// unknownVariables warns about variables that start with AQUIFER_ but are not settings.
func unknownVariables(names []string, known []setting) []Warning {
	var list []Warning
	for _, name := range names {
		if !strings.HasPrefix(name, "AQUIFER_") || isKnown(name, known) || name == client.TokenVariable {
			continue
		}
		w := Warning{Name: name, Text: "unknown setting"}
		if near := nearest(name, known); near != "" {
			w.Text += "; the closest match is " + near
		}
		list = append(list, w)
	}
	return list
}

func isKnown(name string, known []setting) bool {
	for _, s := range known {
		if s.name == name {
			return true
		}
	}
	return false
}

// nearest returns the known name that name was probably meant to be, or "". It ignores the prefix, which some names lack.
func nearest(name string, known []setting) string {
	short := make([]string, len(known))
	for i, s := range known {
		short[i] = strings.TrimPrefix(s.name, "AQUIFER_")
	}
	if i := slices.Index(short, spelling.Nearest(strings.TrimPrefix(name, "AQUIFER_"), short)); i >= 0 {
		return known[i].name
	}
	return ""
}
