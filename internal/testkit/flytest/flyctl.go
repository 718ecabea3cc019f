package flytest

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
)

//go:embed flyctl.sh
var flyctl []byte

// InstallFlyctl writes a stand-in for flyctl to dir/fly. It records its calls and the app's state in dir.
func InstallFlyctl(dir string) error { return os.WriteFile(filepath.Join(dir, "fly"), flyctl, 0o700) }

var tomlVariable = regexp.MustCompile(`(?m)^([A-Z_]+) = "([^"]*)"`)

// Environ returns the variables of a fly.toml as NAME=value.
func Environ(toml string) (environ []string) {
	for _, m := range tomlVariable.FindAllStringSubmatch(toml, -1) {
		environ = append(environ, m[1]+"="+m[2])
	}
	return environ
}

// Deploy runs a script in dir against the stand-in for flyctl, and returns the variables that the app's Machines would get.
func Deploy(ctx context.Context, dir, script string, args ...string) (map[string]string, error) {
	err := InstallFlyctl(dir)
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, script, args...)
	cmd.Dir, cmd.Env = dir, []string{"PATH=" + dir + ":/usr/bin:/bin"}
	if out, err := cmd.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("%s: %w: %s", script, err, out)
	}
	read := func(name string) string {
		text, readErr := os.ReadFile(filepath.Join(dir, name))
		err = errors.Join(err, readErr)
		return string(text)
	}
	overrides := strings.Split(read("environment")+read("secrets"), "\n")
	env := make(map[string]string)
	for _, line := range append(Environ(read("fly.toml")), overrides...) {
		if name, value, ok := strings.Cut(line, "="); ok {
			env[name] = value
		}
	}
	return env, err
}
