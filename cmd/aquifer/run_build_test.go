package main

import (
	"go/build"
	"path"
	"slices"
	"testing"
)

func TestTheWindowsBuildImportsNoUnixPackage(t *testing.T) {
	windows := build.Default
	windows.GOOS = "windows"
	pkg, err := windows.ImportDir(".", 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, imported := range pkg.Imports {
		if slices.Contains([]string{"runner", "replay", "statusline", "unix"}, path.Base(imported)) {
			t.Errorf("%v imports %s", pkg.ImportPos[imported], imported)
		}
	}
}
