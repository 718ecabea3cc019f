package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
	"github.com/aquifer-fleet/aquifer/internal/wire/usagewire"
)

// agentTimeout ends an agent that waits for its daily limit to reset.
const agentTimeout = 3 * time.Minute

const teamConfig = `routes: {team: {url: "https://%s", api_key_env: TEAM_KEY, isolate_users: true, users: {"*": {tokens_per_day: %d}}}}`

// A teamRun is one agent with a node of its own, set up as docs/guides/team.md describes.
type teamRun struct {
	agent    agent
	node     harness.Node
	provider *teamProvider
	home     string
	env      []string
	commands string // the settings that are shell commands
}

// checkAgents runs one agent after another, and prints a line for each.
func (s *suite) checkAgents(ctx context.Context, agents []agent, out io.Writer) (failed bool) {
	for _, a := range agents {
		result := "ok"
		if err := s.checkAgent(ctx, a); err != nil {
			result, failed = "FAILED: "+err.Error(), true
		}
		fmt.Fprintf(out, "%s: %s\n", a.name, result)
	}
	return failed
}

func (s *suite) checkAgent(ctx context.Context, a agent) error {
	r, err := s.newTeamRun(ctx, a)
	if err != nil {
		return err
	}
	s.providers.team.Store(r.provider)
	if err := r.node.Start(ctx); err != nil {
		return err
	}
	defer r.node.Kill()

	err = r.check(ctx)
	if _, leaks := r.provider.totals(); leaks != nil {
		err = errors.Join(err, fmt.Errorf("the token reached %q", leaks))
	}
	return err
}

func (s *suite) newTeamRun(ctx context.Context, a agent) (_ *teamRun, err error) {
	r := &teamRun{agent: a, home: filepath.Join(s.dir, a.name), provider: &teamProvider{agent: a, apiKey: rand.Text()}}
	r.env = s.environ(r.home)
	if r.node, err = harness.NewNode("node", s.binary, r.home+".node", fmt.Sprintf(teamConfig, a.host, 2_000_000)); err != nil {
		return nil, err
	}
	admin, env := rand.Text(), r.node.Env
	env["TEAM_KEY"], env["AQUIFER_USER_TOKENS_FILE"] = r.provider.apiKey, "users.txt"
	env["AQUIFER_ADMIN_TOKENS"], env["AQUIFER_TOKEN"], env["AQUIFER_SERVER"] = admin, admin, r.node.Addr
	printed, err := r.aquifer(ctx, "token", "add", "ada")
	if err != nil {
		return nil, err
	}
	r.provider.token, _, _ = strings.Cut(string(printed), "\n")
	r.commands, err = a.applySettings(string(printed), r.home)
	return r, errors.Join(err, os.MkdirAll(filepath.Join(r.home, "tmp"), 0o700))
}

// check runs the agent within the user's limit, and then with no tokens left.
func (r *teamRun) check(ctx context.Context) error {
	if err := r.expectOutput(ctx, "within-limit", reply); err != nil {
		return err
	}
	spent, _ := r.provider.totals()
	if err := r.node.WriteConfig(fmt.Sprintf(teamConfig, r.agent.host, spent)); err != nil {
		return err
	}
	if _, err := r.aquifer(ctx, "reload"); err != nil {
		return err
	}
	return errors.Join(r.expectOutput(ctx, "at-limit", "tokens_per_day"), r.checkUsage(ctx, spent))
}

// expectOutput runs the agent, which must print a text and exit.
func (r *teamRun) expectOutput(ctx context.Context, name, want string) error {
	ctx, cancel := context.WithTimeout(ctx, agentTimeout)
	defer cancel()
	script := "mkdir -p project; cd project; echo " + note + " >note.txt\n" + r.commands + r.agent.script
	// The PID namespace ends the servers that some agents leave running.
	command := []string{"unshare", "--pid", "--mount-proc", "--kill-child", "sh", "-c", script}
	log, err := run{dir: r.home, env: r.env, command: command}.execute(ctx, name)
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	if !strings.Contains(log, want) {
		return fmt.Errorf("%s: the output lacks %q", name, want)
	}
	return nil
}

func (r *teamRun) checkUsage(ctx context.Context, limit int64) error {
	output, err := r.aquifer(ctx, "usage", "--user", "ada", "--json")
	if err != nil {
		return err
	}
	var report usagewire.Report
	if err := json.Unmarshal(output, &report); err != nil {
		return err
	}
	var counted int64
	for _, row := range report.Usage {
		counted += row.TotalTokens
	}
	if charged, _ := r.provider.totals(); counted != charged || charged > limit {
		return fmt.Errorf("the provider charged %d tokens and the node counted %d, under a limit of %d", charged, counted, limit)
	}
	return nil
}

// aquifer runs a command as the node's operator, and returns its output.
func (r *teamRun) aquifer(ctx context.Context, args ...string) ([]byte, error) {
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, r.node.Path, args...)
	cmd.Dir, cmd.Env, cmd.Stderr = r.node.Dir, r.node.Environ(), &stderr
	output, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("aquifer %s: %w: %s", args[0], err, &stderr)
	}
	return output, nil
}
