package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/term"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/pilot"
)

const defaultPilotTenants = 4

// pilotCommand compares a burst that is sent directly with the same burst through a temporary node.
type pilotCommand struct {
	URL      nonEmpty `name:"url" group:"The request:" help:"Backend to load (default: a simulated inference server)." placeholder:"URL"`
	Method   nonEmpty `group:"The request:" help:"HTTP method (default: POST with a body, else GET)." placeholder:"METHOD"`
	Header   []string `group:"The request:" sep:"none" help:"Header of the request. May be repeated." placeholder:"'NAME: VALUE'"`
	Body     string   `group:"The request:" xor:"body" help:"Body of the request." placeholder:"TEXT"`
	BodyFile string   `group:"The request:" xor:"body" help:"File with the body of the request; - is standard input." placeholder:"PATH"`
	Chat     nonEmpty `group:"The request:" xor:"body" help:"Send OpenAI-compatible chat requests of varied lengths for this model." placeholder:"MODEL"`

	Requests int           `group:"The bursts:" default:"200" help:"Requests in each of the two bursts, at most 2000."`
	Tenants  *int          `group:"The bursts:" placeholder:"4" help:"Tenants, at most 10; by default 4, or one per request if that is fewer. The first sends about three quarters of the requests."`
	Retries  int           `group:"The bursts:" default:"2" help:"Retries of the client in both bursts, at most 20."`
	Timeout  time.Duration `group:"The bursts:" default:"2m" help:"Time limit of a request with all its retries."`
	Pause    time.Duration `group:"The bursts:" default:"10s" help:"Time for the backend to recover between the bursts."`

	RPS           float64  `group:"The node:" name:"rps" help:"Requests a second (default: estimated, with a test for a rate limit)." placeholder:"N"`
	MaxConcurrent nonEmpty `group:"The node:" help:"Requests in flight, or auto (default: estimated from the direct burst)." placeholder:"N"`

	Out string `default:"." help:"Directory for pilot.html and pilot.yaml (default: the current one)." placeholder:"DIR"`
	Yes bool   `help:"Load a backend that is not on loopback without asking."`
}

func (c *pilotCommand) Run(p *process) error {
	plan, err := c.plan(p.stdin)
	if err != nil {
		return &exitError{code: exitUsage, err: err}
	}
	if !plan.Local() && !c.Yes {
		f, ok := p.stdin.(*os.File)
		if err := confirmLoad(p, plan, ok && term.IsTerminal(int(f.Fd()))); err != nil {
			return err
		}
	}
	if err := checkWritable(c.Out); err != nil {
		return fail(exitUsage, "--out must be a writable directory: %w", err)
	}
	result, err := runPilot(p, plan)
	if err != nil {
		return err
	}
	fmt.Fprintln(p.stderr)
	if _, err := io.WriteString(p.stdout, result.Text()); err != nil {
		return err
	}
	page, err := result.HTML()
	if err != nil {
		return err
	}
	htmlPath, yamlPath := filepath.Join(c.Out, "pilot.html"), filepath.Join(c.Out, "pilot.yaml")
	if err := errors.Join(os.WriteFile(htmlPath, page, 0o644), os.WriteFile(yamlPath, []byte(result.YAML()), 0o644)); err != nil {
		return err
	}
	_, err = fmt.Fprintf(p.stdout, "\nReport with charts:  %s\nSuggested YAML file: %s\n", htmlPath, yamlPath)
	return err
}

// plan returns the validated plan that the flags describe.
func (c *pilotCommand) plan(stdin io.Reader) (pilot.Plan, error) {
	header, err := parseHeaders(c.Header)
	if err != nil {
		return pilot.Plan{}, err
	}
	body, err := (&jobFlags{Body: c.Body, BodyFile: c.BodyFile}).body(stdin)
	if err != nil {
		return pilot.Plan{}, err
	}
	method := http.MethodGet
	if c.Body != "" || c.BodyFile != "" || c.Chat != "" || c.URL == "" {
		method = http.MethodPost
	}
	tenants := max(1, min(defaultPilotTenants, c.Requests))
	if c.Tenants != nil {
		tenants = *c.Tenants
	}
	limits := pilot.Limits{RPS: c.RPS, Auto: c.MaxConcurrent == "auto"}
	if c.MaxConcurrent != "" && !limits.Auto {
		if limits.MaxConcurrent, err = strconv.Atoi(string(c.MaxConcurrent)); err != nil {
			return pilot.Plan{}, fmt.Errorf("--max-concurrent must be a whole number or auto, got %q", c.MaxConcurrent)
		}
	}
	plan := pilot.Plan{
		URL: string(c.URL), Method: strings.ToUpper(cmp.Or(string(c.Method), method)), Header: header, Body: body,
		Requests: c.Requests, Tenants: tenants, Retries: c.Retries, Timeout: c.Timeout, Pause: c.Pause,
		ChatModel: string(c.Chat), Limits: limits,
	}
	return plan, plan.Validate()
}

// confirmLoad describes the load and returns nil only if the user agrees to it at a terminal.
func confirmLoad(p *process, plan pilot.Plan, interactive bool) error {
	fmt.Fprintf(p.stderr, "The pilot will send one %s request and then two bursts of %d, plus retries, to %s.\n", plan.Method, plan.Requests, plan.Origin())
	if plan.Limits.RPS == 0 {
		fmt.Fprintf(p.stderr, "If the backend rejects some, a test for a rate limit adds up to %d that it accepts.\n", pilot.RateTestBursts*plan.Requests)
	}
	fmt.Fprintln(p.stderr, "The requests are real. They may cost money, change data and overload the backend.")
	if !interactive {
		return fail(exitUsage, "nothing was sent: the backend is not on loopback and there is no terminal; pass --yes to confirm")
	}
	fmt.Fprint(p.stderr, "Continue? [y/N] ")
	line, _ := bufio.NewReader(p.stdin).ReadString('\n') // the end of input counts as no
	if reply := strings.ToLower(strings.TrimSpace(line)); reply != "y" && reply != "yes" {
		return fail(exitFailed, "nothing was sent")
	}
	return nil
}

// checkWritable creates dir if necessary and checks that a file can be created in it.
func checkWritable(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	f, err := os.CreateTemp(dir, ".pilot-")
	if err != nil {
		return err
	}
	return errors.Join(f.Close(), os.Remove(f.Name()))
}

// runPilot runs the plan until it ends or a signal arrives, and removes the node's files.
func runPilot(p *process, plan pilot.Plan) (result *pilot.Report, err error) {
	err = p.inTempDir("aquifer-pilot-", func(ctx context.Context, dir string) (err error) {
		result, err = pilot.Run(ctx, plan, pilot.Env{Dir: dir, Progress: func(line string) { fmt.Fprintln(p.stderr, line) }})
		return err
	})
	return result, err
}

func (*pilotCommand) examples() string {
	return `Examples:
  aquifer pilot
  aquifer pilot --url http://localhost:8000/v1/chat/completions --chat MODEL
  aquifer pilot --url http://localhost:8000/search --requests 100 \
      --header 'Content-Type: application/json' --body-file request.json

The reports contain no header, body, path or query. The exit code is 0 whether or not Aquifer helped,
and 2 if nothing was sent. A fairness of 1 means that all users did equally well.

The pilot follows no redirect, and ignores HTTP_PROXY and the AQUIFER_ variables. After kill -9, the
headers stay in a temporary directory aquifer-pilot-* until the next pilot removes it. See
docs/guides/alternatives.md.
`
}
