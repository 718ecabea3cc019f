package main

import (
	"runtime/debug"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/version"
)

func TestVersionLine(t *testing.T) {
	stamped := &debug.BuildInfo{
		Settings: []debug.BuildSetting{{Key: "vcs.revision", Value: "abc"}, {Key: "vcs.time", Value: "2026-11-30T02:53:22Z"}},
	}
	for want, info := range map[string]*debug.BuildInfo{
		"(commit abc of 2026-11-30T02:53:22Z, go": stamped,
		"(commit unknown of unknown date, go":     {},
		"(commit unknown of unknown date, go1":    nil,
	} {
		if got := versionLine(info); !strings.HasPrefix(got, "aquifer "+version.String()+" "+want) {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
