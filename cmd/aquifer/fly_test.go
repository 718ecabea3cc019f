package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/aquifer-fleet/aquifer/internal/flytest"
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
	cfg, warnings, err := node.FromEnv(flyEnv(t), "host")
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
	if regexp.MustCompile(`(?m)^(\[http_service|port = (80|443)\b)`).Match(toml) {
		t.Error("a plain fly deploy would give a service on a standard port a public address without asking")
	}
}
