// Package version has the version of this build. The file VERSION is its only source, also for the packages and the image.
package version

import (
	_ "embed"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
)

const module = "github.com/aquifer-fleet/aquifer"

//go:embed VERSION
var number string

// linked is set by the linker to the version of a package or an image, because Go records no commit in a Git worktree.
var linked string

// pseudoVersion matches the end of the version that Go records for a commit without a tag.
var pseudoVersion = regexp.MustCompile(`\d{14}-([0-9a-f]{7})[0-9a-f]{5}$`)

// String returns the version, such as v1.2.0. If Go has recorded a commit without a tag, it is v1.2.0+gabc1234. Uncommitted changes
// make that v1.2.0+gabc1234.dirty.
func String() string {
	if linked != "" {
		return linked
	}
	return "v" + strings.TrimSpace(number) + metadata(recorded())
}

// recorded returns the version that Go has recorded for this module, which may be a dependency of the program.
func recorded() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return ""
	}
	for _, m := range slices.Concat(info.Deps, []*debug.Module{&info.Main}) {
		if m.Path == module {
			return m.Version
		}
	}
	return ""
}

// metadata returns SemVer's build metadata for a recorded version. The script .ci/version gives the packages the same.
func metadata(recorded string) string {
	recorded, dirty := strings.CutSuffix(recorded, "+dirty")
	var parts []string
	if match := pseudoVersion.FindStringSubmatch(recorded); match != nil {
		parts = append(parts, "g"+match[1])
	}
	if dirty {
		parts = append(parts, "dirty")
	}
	if len(parts) == 0 {
		return ""
	}
	return "+" + strings.Join(parts, ".")
}
