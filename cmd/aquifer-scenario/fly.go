package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/cmd/internal/commandline"
	"github.com/aquifer-fleet/aquifer/internal/testkit/flytest"
	"github.com/aquifer-fleet/aquifer/internal/testkit/port"
)

// flyCmd runs three regions with the settings of the Fly.io recipe.
type flyCmd struct {
	Node   string   `help:"The aquifer binary under test." default:"./bin/aquifer" type:"path"`
	Script string   `help:"The recipe's script." default:"deploy/fly/deploy.sh" type:"path"`
	Only   []string `help:"Run only these checks." enum:"revoke,limit,partition,drain,redeploy"`
	Keep   bool     `help:"Keep the nodes' logs and databases."`
}

// flyRun is one fleet that goes through all checks.
type flyRun struct {
	*flyCmd
	fleet    *regionalFleet
	provider flyProvider
}

// Run prints a line for each check on standard output.
func (c *flyCmd) Run(ctx context.Context, s commandline.Streams) (err error) {
	root, err := os.MkdirTemp("", "aquifer-fly-")
	if err != nil {
		return err
	}
	if c.Keep {
		fmt.Fprintln(s.Err, "files are in", root)
	} else {
		defer func() { err = errors.Join(err, os.RemoveAll(root)) }()
	}
	ln, err := listen("127.0.0.1:0")
	if err != nil {
		return err
	}
	r := &flyRun{flyCmd: c}
	stop := serve(ln, r.provider.handler())
	defer func() { err = errors.Join(err, stop()) }()
	if err := os.WriteFile(filepath.Join(root, "routes.yaml"), fmt.Appendf(nil, flyRoutes, ln.Addr(), flySlots, dailyTokens), 0o600); err != nil {
		return err
	}
	options := fleetOptions{node: c.Node, dir: root, sharedClaims: true, deploy: r.createMachines}
	return withRegionalFleet(ctx, options, func(*regionalFleet) error { return r.runChecks(ctx, s.Out) })
}

// runChecks continues after a failed check.
func (r *flyRun) runChecks(ctx context.Context, out io.Writer) (failures error) {
	for _, check := range []struct {
		name string
		run  func(context.Context) (result string, err error)
	}{{"revoke", r.revoke}, {"limit", r.dailyLimit}, {"partition", r.partition}, {"drain", r.drain}, {"redeploy", r.redeploy}} {
		if r.Only != nil && !slices.Contains(r.Only, check.name) {
			continue
		}
		result, err := check.run(ctx)
		if err != nil {
			result, failures = "FAILED", errors.Join(failures, fmt.Errorf("%s: %w", check.name, err))
		}
		fmt.Fprintf(out, "%s: %s\n", check.name, result)
	}
	return failures
}

func (r *flyRun) createMachines(ctx context.Context, f *regionalFleet) error {
	r.fleet = f
	if err := errors.Join(f.becomeMachines(), r.writeTokenFiles("ada", "capped", "leaver")); err != nil {
		return err
	}
	return r.deploy(ctx, "old-client", "--valkey", flyValkeyURL)
}

// becomeMachines keeps only the settings that put each node on loopback, and adds those that Fly.io gives a Machine.
func (f *regionalFleet) becomeMachines() (err error) {
	for _, m := range f.members() {
		if m.bind, err = port.Take(); err != nil {
			return err
		}
	}
	kept := []string{"AQUIFER_LISTEN", "PORT", "DB_PATH", "AQUIFER_DNS_SERVER", "FLY_APP_NAME", "FLY_REGION"}
	for region, nodes := range f.nodes {
		for _, m := range nodes {
			maps.DeleteFunc(m.Env, func(name, _ string) bool { return !slices.Contains(kept, name) })
			m.Env["FLY_MACHINE_ID"], m.Env["FLY_PRIVATE_IP"] = string(m.id), "127.0.0.1"
			m.Env["AQUIFER_CLUSTER_GOSSIP_BIND"] = m.bind
			m.Env["AQUIFER_CLUSTER_JOIN"] = listOf(f.nodes[region], func(o *member) string { return o.bind })
			m.Env["AQUIFER_EGRESS_ALLOW"] = "127.0.0.1" // the backend of the sessions, which a user token opens
		}
	}
	return nil
}

// flyValkeyHost stands for each region's own path to the Valkey.
const (
	flyValkeyHost = "valkey.invalid"
	flyValkeyURL  = "redis://" + valkeyPassword + "@" + flyValkeyHost
)

// deploy runs the script with the API token of apiClient.
func (r *flyRun) deploy(ctx context.Context, apiClient string, options ...string) error {
	secrets := fmt.Appendf(nil, "AQUIFER_ADMIN_TOKENS=%s\nAQUIFER_API_TOKENS=%s\nAQUIFER_USER_TOKENS_FILE=users.txt\nGPU_API_KEY=simulated\n",
		tokenOf("admin"), tokenOf(apiClient))
	if err := os.WriteFile(filepath.Join(r.fleet.dir, "secrets.env"), secrets, 0o600); err != nil {
		return err
	}
	err := r.fleet.runRecipe(ctx, r.Script, append(options, "--config", "routes.yaml", "--secrets", "secrets.env")...)
	// A stopping node records a raw backend's answer to its end, and the feeds of redeploy never end.
	for _, m := range r.fleet.members() {
		m.Env["AQUIFER_SHUTDOWN_TIMEOUT_SECONDS"] = "20"
	}
	return err
}

// runRecipe runs the script, and gives the nodes its settings for their next start.
func (f *regionalFleet) runRecipe(ctx context.Context, script string, options ...string) error {
	options = append(options, flyApp)
	for _, region := range allRegions() {
		if len(f.nodes[region]) > 0 {
			options = append(options, string(region))
		}
	}
	env, err := flytest.Deploy(ctx, f.dir, script, options...)
	if !slices.Contains(options, "--secrets") { // the clients of such a scenario send no token
		delete(env, "AQUIFER_API_TOKENS")
		delete(env, "AQUIFER_ADMIN_TOKENS")
	}
	for _, m := range f.members() {
		for name, value := range env {
			m.Env[name] = strings.ReplaceAll(value, flyValkeyHost, f.valkeyAddrs[regionOf(string(m.id))])
		}
	}
	return err
}

func tokenOf(name string) string { return "a-token-of-the-scenario-program-for-" + name }

// writeTokenFiles replaces the user tokens on every node's volume.
func (r *flyRun) writeTokenFiles(users ...string) (err error) {
	var text []byte
	for _, user := range users {
		text = fmt.Appendf(text, "%s=%s\n", user, tokenOf(user))
	}
	for _, m := range r.fleet.members() {
		err = errors.Join(err, os.WriteFile(filepath.Join(m.Dir, "users.txt"), text, 0o600))
	}
	return err
}

// operate runs an aquifer command against one node of a region.
func (f *regionalFleet) operate(region endpoint, args ...string) step {
	return f.operateWithin(startTimeout, region, args...)
}

func (f *regionalFleet) operateWithin(limit time.Duration, region endpoint, args ...string) step {
	return func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		cmd := exec.CommandContext(ctx, f.node, args...)
		cmd.Env = []string{"AQUIFER_SERVER=http://" + f.nodes[region][0].Addr, "AQUIFER_TOKEN=" + tokenOf("admin")}
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("aquifer %s in %s: %w: %s", strings.Join(args, " "), region, err, out)
		}
		return nil
	}
}
