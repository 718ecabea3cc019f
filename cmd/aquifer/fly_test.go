package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/aquifer-fleet/aquifer/internal/testkit/flytest"
	"github.com/aquifer-fleet/aquifer/node"
)

// TestFlyDeployScript runs deploy/fly/deploy.sh against a stand-in for fly that records its calls.
func TestFlyDeployScript(t *testing.T) {
	script, err := filepath.Abs("../../deploy/fly/deploy.sh")
	if err != nil {
		t.Fatal(err)
	}
	testscript.Run(t, testscript.Params{Dir: "testdata/fly", Setup: func(env *testscript.Env) error {
		env.Setenv("DEPLOY", script)
		env.Setenv("SITE", filepath.Join(filepath.Dir(script), "site.yaml"))
		env.Setenv("PATH", env.WorkDir+string(os.PathListSeparator)+env.Getenv("PATH"))
		return flytest.InstallFlyctl(env.WorkDir)
	}})
}

func TestFlyMachinesAcceptEachOtherThroughARotation(t *testing.T) {
	for _, failing := range []string{"none", "2", "3", "4"} {
		dir := t.TempDir()
		if err := flytest.InstallFlyctl(dir); err != nil {
			t.Fatal(err)
		}
		deploy := func(args ...string) bool {
			cmd := exec.Command("../../deploy/fly/deploy.sh", append(args, "shop", "ord")...)
			cmd.Env = []string{"PATH=" + dir + ":/usr/bin:/bin", "FAIL_RELEASE=" + failing}
			return cmd.Run() == nil
		}
		if !deploy() || failing != "none" && deploy("--rotate-peer-secret") || !deploy("--rotate-peer-secret") {
			t.Fatalf("failing release %s: unexpected exit status", failing)
		}
		var releases, running [][]string // the peer secrets of each
		for secrets := range strings.Lines(readFile(t, filepath.Join(dir, "releases"))) {
			cfg, _, err := node.FromEnv(append(flyEnv(t), strings.Fields(secrets)...), "host")
			if err != nil {
				t.Fatal(err)
			}
			next := cfg.Cluster.PeerSecret
			for _, old := range running {
				if !slices.Contains(old, next[0]) || !slices.Contains(next, old[0]) {
					t.Errorf("failing release %s: Machines with %v and %v run together", failing, old, next)
				}
			}
			if releases = append(releases, next); fmt.Sprint(len(releases)) != failing {
				running = nil
			}
			running = append(running, next)
		}
		if last := running[0]; len(last) != 1 || last[0] == releases[0][0] {
			t.Errorf("failing release %s: the secrets went from %v to %v", failing, releases[0], last)
		}
	}
}

// flyEnv returns the environment of a Machine in ord, in a fleet of two regions.
func flyEnv(t *testing.T) []string {
	t.Helper()
	environ := []string{"FLY_APP_NAME=shop", "FLY_REGION=ord", "FLY_MACHINE_ID=e2865641be9786", "FLY_PRIVATE_IP=fdaa::2", "AQUIFER_FLY_REGIONS=ord,ams"}
	return append(environ, flytest.Environ(readFile(t, "../../fly.toml"))...)
}

func TestFlyConfigurationStartsANodeAndLetsItStop(t *testing.T) {
	toml, err := os.ReadFile("../../fly.toml")
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := node.FromEnv(flyEnv(t), "host"); err == nil {
		t.Error("a node starts without the script's secrets, so a plain fly deploy could publish it")
	}
	root, _ := filepath.Abs("../..")
	cfg, warnings, err := node.FromEnv(machineEnv(t, t.TempDir(), root, []string{"shop", "ord", "ams"}), "host")
	if err != nil || len(warnings) > 0 || len(cfg.Cluster.Join) != 1 {
		t.Fatalf("%v, warnings %v, cluster %+v", err, warnings, cfg.Cluster)
	}
	kill, err := time.ParseDuration(string(regexp.MustCompile(`(?m)^kill_timeout = (\d+)`).FindSubmatch(toml)[1]) + "s")
	if err != nil || kill <= cfg.ShutdownTimeout() {
		t.Errorf("kill_timeout is %v, %v; the shutdown may take %v", kill, err, cfg.ShutdownTimeout())
	}
	if !slices.Contains(flyEnv(t), fmt.Sprint("AQUIFER_SHUTDOWN_TIMEOUT_SECONDS=", cfg.ShutdownTimeoutSeconds)) {
		t.Error("without an explicit shutdown timeout, calls may outlast kill_timeout")
	}
	wait, err := time.ParseDuration(string(regexp.MustCompile(`(?m)^wait_timeout = "(\w+)"`).FindSubmatch(toml)[1]))
	if err != nil || wait <= kill {
		t.Errorf("wait_timeout is %v, %v; a stop may take %v", wait, err, kill)
	}
	if !strings.Contains(string(toml), `handlers = ["http"]`) {
		t.Error("without X-Forwarded-For, the clients of Fly Proxy could read the metrics")
	}
	if regexp.MustCompile(`(?m)^(\[http_service|port = (80|443)\b)`).Match(toml) {
		t.Error("a plain fly deploy would give a service on a standard port a public address without asking")
	}
}
