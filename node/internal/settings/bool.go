package settings

import "strings"

// parseBool reads a switch in any letter case.
func parseBool(text string) (value, ok bool) {
	switch strings.ToLower(strings.TrimSpace(text)) {
	case "1", "true", "yes", "y", "on", "enabled":
		return true, true
	case "0", "false", "no", "n", "off", "disabled":
		return false, true
	}
	return false, false
}
