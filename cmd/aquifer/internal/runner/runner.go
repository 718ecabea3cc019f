// Package runner implements aquifer run, which sends a command's API calls through a node. See docs/guides/run.md.
//
// The commands of a user share one node in a detached process (discover.go, node.go). Each aquifer run opens a loopback port for
// its command and passes the listener to the node over a Unix socket. That connection is the command's session: when it closes, for
// whatever reason, the node waits for the command's descendants (descendants.go), ends its calls, and exits if no other session is
// left. Because aquifer run also holds the listener, the command's URLs stay valid if the node dies and is replaced.
//
// aquifer batch is a session too, without a command (batch.go).
//
// The base URLs are the same in each run, so that a tool that caches responses by URL, such as promptfoo, keeps its
// cache. A run with --resume waits for the calls that the previous run of that name has left in flight.
//
// # The command's variables
//
//   - OPENAI_BASE_URL, ANTHROPIC_BASE_URL, GOOGLE_GEMINI_BASE_URL, GROQ_BASE_URL, CEREBRAS_BASE_URL and CO_API_URL
//     point at the node, unless the variable is unset and the command's flags, files or environment have another model
//     address.
//   - OPENAI_API_BASE does so if the user has set it, or if the command seems to call OpenAI itself.
//   - AZURE_OPENAI_ENDPOINT, GOOGLE_VERTEX_BASE_URL, MISTRAL_BASE_URL and TOGETHER_BASE_URL do so only if the user has
//     set them. AzureOpenAI in Node.js needs the first, because it prefers OPENAI_BASE_URL to the endpoint in its code.
//
// The secret in the base URLs is in ~/.local/state/aquifer/run-secret. Deleting that file changes it.
//
// Gemini CLI exits with 41 at a changed base URL if its settings select no way to authenticate, so --intercept is then
// turned on for a command named gemini. LangChain reports tokens at a changed base URL only with stream_usage=True.
//
// # The node
//
// Commands get separate nodes if they differ in Aquifer's version, in TMPDIR, or in their variables for proxies and
// certificates. The node ignores AQUIFER_ settings, and uses HTTPS_PROXY, which must be an HTTP proxy. It trusts the
// system's root certificates, and on Linux those in SSL_CERT_FILE, REQUESTS_CA_BUNDLE, NODE_EXTRA_CA_CERTS and similar
// variables.
//
// If the node is replaced, the command gets no saved responses for the rest of its run.
package runner

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"syscall"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/replay"
	"github.com/aquifer-fleet/aquifer/internal/display"
)

const (
	loopback     = "127.0.0.1"
	pollInterval = 250 * time.Millisecond
	// joinAttempts allows for nodes that exit just as a command connects.
	joinAttempts = 4
)

// Options describe a run.
type Options struct {
	Command []string
	Environ []string
	Stderr  io.Writer // for messages; the command inherits the standard streams of the process

	Config                      string // path of a YAML file, or ""
	RPS, MaxConcurrent, MaxWait string // as in the YAML file, or ""
	TPM                         string // cost_per_minute in tokens, or ""
	MaxTokens                   int64  // 0 for no limit
	StateDir                    string // for the secret of the user's URLs, or ""

	Resume         string // a name in Responses, or ""
	Responses      replay.Dir
	Quiet, Console bool
	Intercept      bool

	BatchHeader http.Header // more headers of each line of aquifer batch

	batch bool // there is no command, so no file can hold its address
}

// ConfigError is an invalid flag or YAML file.
type ConfigError struct{ error }

// Run runs the command and returns its exit code. After an error, the command has not run.
func Run(o Options) (code int, err error) {
	env := newEnvironment(o.Environ)
	if !o.Intercept && rejectsBaseURL(o.Command, env) {
		o.Intercept = true
		o.printf(geminiNotice)
	}
	p, err := newPlan(o, env)
	if err != nil {
		return 0, ConfigError{err}
	}
	m, err := newMember(o, p, env)
	if err != nil {
		return 0, err
	}
	env[IDVariable] = m.hello.User
	if o.Resume != "" { // first, because the run that holds the lock also holds the address
		f, err := o.Responses.Lock(o.Resume, func() {
			o.printf("waiting for another run with --resume %s", o.Resume)
		})
		if err != nil {
			return 0, fmt.Errorf("--resume: %w", err)
		}
		defer f.Close()
		m.files = append(m.files, f)
	}
	listener, err := m.listen(o.StateDir)
	if err != nil {
		return 0, err
	}
	defer listener.Close()
	release, err := p.direct(o, env, &m.hello, listener.Addr().String())
	if err != nil {
		return 0, fmt.Errorf("--intercept: %w", err)
	}
	defer release()
	if err := o.start(m, p, listener.Addr()); err != nil {
		return 0, err
	}
	defer func() { _ = m.conn.Close() }()
	return o.supervise(m, env.list(), p.launcher), nil
}

// start joins the node, and prints the warnings and the console's address.
func (o Options) start(m *member, p *plan, address net.Addr) error {
	warnings, err := m.join()
	if invalid, ok := errors.AsType[ConfigError](err); ok {
		return ConfigError{errors.New(o.nameFlags(invalid.Error()))}
	} else if err != nil {
		return err
	}
	for _, w := range append(p.warnings, warnings...) {
		o.printf("warning: %s", w)
	}
	if o.Console {
		o.printf("console at http://%s/%s/console/", address, m.hello.ConsoleSecret)
	}
	return nil
}

func (o Options) printf(format string, args ...any) {
	fmt.Fprintln(o.Stderr, "aquifer:", display.Lines(fmt.Sprintf(format, args...)))
}

// member is aquifer run's side of a session.
type member struct {
	hello    hello
	files    []syscall.Conn
	setup    nodeSetup
	conn     *conn
	nodeDied bool // another node has replaced the first
	// unusualAddress is why the command has not got the user's first address, or nil.
	unusualAddress error
}

func newMember(o Options, p *plan, env environment) (*member, error) {
	config, err := yaml.Marshal(p.config)
	if err != nil {
		return nil, err
	}
	return &member{setup: env.forNode(), hello: hello{
		User: "run-" + rand.Text()[:8], ConsoleSecret: rand.Text(), Config: string(config), APIKeys: p.apiKeys, Origins: p.origins,
		VersionPaths: p.versionPaths, MaxTokens: o.MaxTokens, Started: startTime(os.Getpid()), Unbound: p.checkUnbound(o.Intercept),
	}}, nil
}

func (m *member) join() (warnings []string, err error) {
	for range joinAttempts {
		var c *conn
		if c, err = connect(m.setup); err != nil {
			break
		}
		var r report
		if err = c.sendFiles(m.files); err == nil {
			r, err = c.ask(m.hello)
		}
		if err == nil && r.Error == "" {
			m.conn, m.hello.Rejoined = c, true
			return r.Warnings, nil
		}
		if _ = c.Close(); err == nil {
			return nil, ConfigError{errors.New(r.Error)}
		}
		if errors.Is(err, os.ErrDeadlineExceeded) { // the next attempt would find the same node
			return nil, fmt.Errorf("the process aquifer %s has not responded for %v; end it", NodeCommand, askTimeout)
		}
	}
	return nil, fmt.Errorf("cannot start the node: %w", err)
}

// watch passes the status to show until exited is closed. It replaces a node that has died, and fails if it cannot.
func (m *member) watch(exited <-chan struct{}, show func(string)) error {
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	for {
		select {
		case <-exited:
			return nil
		case <-ticker.C:
		}
		r, err := m.conn.ask(poll{})
		if show(r.status()); err == nil {
			m.hello.UsedTokens = r.UsedTokens
			continue
		}
		_ = m.conn.Close()
		m.nodeDied = true
		if _, err := m.join(); err != nil {
			return err
		}
	}
}
