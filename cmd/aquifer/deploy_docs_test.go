package main

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/testkit/flytest"
)

func TestDocumentedDeployCommandsGiveAValidConfiguration(t *testing.T) {
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	pages, _ := filepath.Glob(root + "/docs/*/*.md")
	recipes, _ := filepath.Glob(root + "/deploy/*/README.md")
	pages = append(pages, recipes...)
	var manual strings.Builder
	for _, page := range append(pages, root+"/README.md", root+"/deploy/README.md") {
		manual.WriteString(readFile(t, page))
	}
	// The lines of a block before its command create the files that it names.
	commands := regexp.MustCompile("```sh\n((?:[^`]*?\n)?)deploy/(fly|aws)/deploy.sh (.*)").FindAllStringSubmatch(manual.String(), -1)
	if all := regexp.MustCompile(`(?m)^\S*deploy.sh `).FindAllString(manual.String(), -1); len(commands) != len(all) || len(all) < 4 {
		t.Fatalf("found the blocks of %d of %d commands", len(commands), len(all))
	}
	for _, c := range commands {
		t.Run(c[2], func(t *testing.T) {
			dir := t.TempDir()
			prepare := exec.Command("bash", "-euc", "openssl() { echo token-of-enough-bytes-$BASHPID; }\n"+c[1]+
				"ln -s $ROOT/deploy; cp deploy/targets.yaml aquifer.yaml")
			prepare.Dir, prepare.Env = dir, []string{"PATH=/usr/bin:/bin", "HOME=" + dir, "ROOT=" + root, "GPU_API_KEY=key-of-the-servers"}
			if out, err := prepare.CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			args := strings.Fields(strings.NewReplacer(`"$VALKEY_URL"`, "redis://password@valkey.test", "~", dir).Replace(c[3]))
			check := exec.Command("aquifer", "check")
			if check.Dir = dir; c[2] == "fly" {
				check.Env = machineEnv(t, dir, root, args)
			} else { // as install.sh sets them
				file := regexp.MustCompile(`--config (\S+)`).FindStringSubmatch(c[3])[1]
				check.Env = []string{"CONFIG_PATH=" + file, "AQUIFER_API_TOKENS=example-api-token", "AQUIFER_ADMIN_TOKENS=example-admin-token"}
			}
			if out, err := check.CombinedOutput(); err != nil || !strings.Contains(string(out), " is valid") {
				t.Errorf("deploy.sh %s: %v: %s", c[3], err, out)
			}
		})
	}
}

// machineEnv runs the script for Fly.io, and returns the environment of a Machine in ord.
func machineEnv(t *testing.T, dir, root string, args []string) []string {
	t.Helper()
	settings, err := flytest.Deploy(t.Context(), dir, filepath.Join(root, "deploy/fly/deploy.sh"), args...)
	if err != nil {
		t.Fatal(err)
	}
	environ := []string{"FLY_APP_NAME=shop", "FLY_REGION=ord", "FLY_MACHINE_ID=e2865641be9786", "FLY_PRIVATE_IP=fdaa::2"}
	for name, value := range settings {
		environ = append(environ, name+"="+value)
	}
	return environ
}
