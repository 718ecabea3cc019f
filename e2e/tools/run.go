package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/child"
)

// passTimeout ends a tool that hangs. A pass takes about 15 s on an idle machine.
const passTimeout = 10 * time.Minute

// A mode is a way to start a tool.
type mode struct {
	name string
	args []string // of aquifer; nil starts the tool directly
}

var (
	direct    = mode{name: "direct"}
	plain     = mode{"run", []string{"run", "--"}}
	intercept = mode{"intercept", []string{"run", "--intercept", "--"}}
)

// An outcome sums the passes of a tool in one mode.
type outcome struct {
	succeeded  int // by the tool's own output
	executed   int // by the provider, and so paid
	deliveries []delivery
	summary
	err error
}

// A summary holds the figures that aquifer run prints at its end.
type summary struct{ calls, outputTokens, withoutUsage int }

var (
	summaryCalls   = regexp.MustCompile(`(?m)^aquifer: (\d+) calls?\b`)
	summaryTokens  = regexp.MustCompile(`(?m)^aquifer: .*: \d+ input and (\d+) output tokens`)
	summaryNoUsage = regexp.MustCompile(`(?m)^aquifer: .* (\d+) (?:more )?responses? reported no usage`)
)

func (s *summary) add(log string) {
	sum := func(pattern *regexp.Regexp) (total int) {
		for _, match := range pattern.FindAllStringSubmatch(log, -1) {
			n, _ := strconv.Atoi(match[1]) // the pattern matches only digits
			total += n
		}
		return total
	}
	s.calls += sum(summaryCalls)
	s.outputTokens += sum(summaryTokens)
	s.withoutUsage += sum(summaryNoUsage)
}

// A run is one tool in one mode. It has its own account, home directory and node.
type run struct {
	tool    tool
	dir     string
	command []string
	env     []string
	account *account
}

func (s *suite) newRun(t tool, m mode) run {
	r := run{tool: t, dir: filepath.Join(s.dir, t.name+"."+m.name), account: s.providers.open(t.api)}
	r.command = []string{"/bin/sh", "-c", "{ " + t.script + "\n} >stdout"}
	if m.args != nil {
		r.command = slices.Concat([]string{s.binary}, m.args, r.command)
	}
	r.env = append(s.environ(r.dir),
		"INSTALLED="+s.installed,
		"PROGRAMS="+filepath.Join(s.installed, "programs"),
		"MODEL="+t.api.model,
		"CALLS="+strconv.Itoa(t.calls),
		"REPLY_TEXT="+reply,
	)
	for name, key := range r.account.keys {
		r.env = append(r.env, name+"="+key)
	}
	r.env = append(r.env, t.env...)
	return r
}

// environ returns the variables that every tool gets.
func (s *suite) environ(home string) []string {
	return []string{
		fmt.Sprintf("PATH=%s/bin:%[1]s/venv/bin:%[1]s/node_modules/.bin:/usr/bin:/bin", s.installed),
		"HOME=" + home,
		"TMPDIR=" + filepath.Join(home, "tmp"),
		"NODE_EXTRA_CA_CERTS=" + systemRoots, // the roots of Node.js are compiled in
	}
}

func (r run) measure(ctx context.Context) (o outcome) {
	o.err = os.MkdirAll(filepath.Join(r.dir, "tmp"), 0o700)
	for name, text := range r.tool.files {
		o.err = errors.Join(o.err, os.WriteFile(filepath.Join(r.dir, name), []byte(text), 0o600))
	}
	for n := 1; n <= r.tool.passes && o.err == nil; n++ {
		o.err = r.pass(ctx, fmt.Sprint("pass-", n), &o)
	}
	o.executed, o.deliveries = r.account.model.Counts().Executed, r.account.delivered()
	return o
}

// pass runs the command once, and adds its results to o. It ignores the exit status, which some tools set for a failed call.
func (r run) pass(ctx context.Context, name string, o *outcome) error {
	ctx, cancel := context.WithTimeout(ctx, passTimeout)
	defer cancel()
	log, err := r.execute(ctx, name)
	if err != nil {
		return err
	}
	o.add(log)
	output, err := os.ReadFile(filepath.Join(r.dir, "stdout"))
	if err != nil {
		return fmt.Errorf("the tool did not start: %s", log)
	}
	succeeded, err := r.tool.successes(r.dir, string(output))
	o.succeeded += succeeded
	return err
}

// execute runs the command to its end, and returns its log.
func (r run) execute(ctx context.Context, name string) (string, error) {
	p, err := child.Start(child.Program{Name: name, Path: r.command[0], Args: r.command[1:], Env: r.env, Dir: r.dir})
	if err != nil {
		return "", err
	}
	defer p.Kill()
	select {
	case <-p.Died():
	case <-ctx.Done():
		return "", ctx.Err()
	}
	log, err := os.ReadFile(filepath.Join(r.dir, name+".log"))
	return string(log), err
}
