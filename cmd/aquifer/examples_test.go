package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/format"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/textproto"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// examplePages are the documents whose examples need only one node.
var examplePages = []string{
	"docs/guides/backends.md",
	"docs/guides/go.md",
	"docs/guides/inference.md",
	"docs/guides/jobs.md",
	"docs/guides/pace.md",
	"docs/guides/receive-webhooks.md",
	"docs/guides/results.md",
	"docs/guides/retries.md",
	"docs/guides/routes.md",
	"docs/guides/webhooks.md",
	"docs/operate/node.md",
	"docs/operate/security.md",
	"docs/reference/api.md",
	"docs/reference/metrics.md",
	"docs/reference/pacing.md",
}

// TestExamples runs the fenced blocks of each page, in order, against a new node:
//
//   - Each command in a console block must print the output shown below it.
//   - An sh block must succeed.
//   - An http block must match a request that the node has sent.
//   - A yaml block must be a valid configuration, and a json or go block must parse.
//
// The pages call the node localhost:8080, the target api.example.com and the webhook receiver app.example.com. The receiver
// down.example.com always fails. A comment <!-- node NAME=value --> before a block starts a separate node with those settings.
func TestExamples(t *testing.T) {
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("the examples are curl commands, and there is no curl here")
	}
	for _, path := range examplePages {
		t.Run(path, func(t *testing.T) {
			t.Parallel()
			text, err := os.ReadFile("../../" + path)
			if err != nil {
				t.Fatal(err)
			}
			w := newExampleWorld(t)
			down := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, _ *http.Request) {
				rw.WriteHeader(http.StatusServiceUnavailable)
			}))
			t.Cleanup(down.Close)
			r := &reader{t: t, world: w, names: append(w.names(), alias{"https://down.example.com", down.URL}), ids: map[string]string{}}
			r.meet(serve(t, exampleName))
			r.readAll(string(text))
		})
	}
}

// exampleName is the setting that gives the node the ID shown in the documents.
const exampleName = "AQUIFER_NODE_ID=node-1"

// block is a fenced block of a document.
type block struct {
	language, node, text string
	line                 int
}

var fence = regexp.MustCompile("(?s)\n(?:<!-- node ([^\n]*) -->\n)?```(\\S*)\n(.*?\n)```\n")

func blocksOf(document string) (list []block) {
	for _, at := range fence.FindAllStringSubmatchIndex(document, -1) {
		part := func(i int) string {
			if at[2*i] < 0 {
				return ""
			}
			return document[at[2*i]:at[2*i+1]]
		}
		line := 1 + strings.Count(document[:at[6]], "\n")
		list = append(list, block{node: part(1), language: part(2), text: part(3), line: line})
	}
	return list
}

// reader runs the examples of one document.
type reader struct {
	t      *testing.T
	world  *exampleWorld
	names  []alias
	orders <-chan func()     // functions that a command needs run on the test's goroutine; may be nil
	env    []string          // extra environment of the commands
	url    string            // base URL of the node
	ids    map[string]string // maps IDs in the document to the IDs of this run
}

func (r *reader) readAll(text string) {
	r.t.Helper()
	blocks := blocksOf(text)
	if n := strings.Count(text, "```"); n == 0 || n != 2*len(blocks) {
		r.t.Fatalf("%d fences and %d blocks found", n, len(blocks))
	}
	for _, b := range blocks {
		r.read(b)
	}
}

// meet directs the following examples to the node c.
func (r *reader) meet(c *child) {
	r.url = c.url
	r.world.setNode(c.url)
}

func (r *reader) read(b block) {
	r.t.Helper()
	if b.node != "" {
		defer r.world.setNode(r.url)
		defer func(url string) { r.url = url }(r.url)
		r.meet(serve(r.t, append(strings.Fields(b.node), exampleName)...))
	}
	switch b.language {
	case "text", "python", "ts": // a diagram, or a line that the clients' own tests cover
	case "console":
		for _, c := range commandsOf(b) {
			r.follow(c)
		}
	case "sh":
		if strings.Contains(b.text, startsNode) {
			return // the test has already started the node
		}
		if out, err := r.shell(b.text); err != nil || strings.Contains(out, `"error"`) {
			r.t.Errorf("line %d: the script failed: %v\n%s", b.line, err, out)
		}
	case "http":
		r.expectRequest(b)
	case "yaml":
		r.configure(b)
	case "json":
		if !json.Valid([]byte(b.text)) {
			r.t.Errorf("line %d: invalid JSON", b.line)
		}
	case "go":
		if _, err := format.Source([]byte(b.text)); err != nil {
			r.t.Errorf("line %d: %v", b.line, err)
		}
	default:
		r.t.Errorf("line %d: no check for blocks of language %q", b.line, b.language)
	}
}

// command is one command of a console block and its documented output.
type command struct {
	line         int
	text, output string
}

// commandsOf parses a console block. A command starts after "$ ". It continues while a single quote is open, after a
// trailing backslash, and on lines that start with "> ".
func commandsOf(b block) (list []command) {
	number := b.line
	var open bool
	for line := range strings.Lines(b.text) {
		text, begins := strings.CutPrefix(line, "$ ")
		if begins {
			list = append(list, command{line: number})
		}
		number++
		c := &list[len(list)-1]
		text, more := strings.CutPrefix(text, "> ")
		if !begins && !more && !open {
			c.output += line
			continue
		}
		c.text += text
		open = strings.Count(c.text, "'")%2 == 1 || strings.HasSuffix(text, "\\\n")
	}
	return list
}

// follow repeats a command until it prints the documented output, because the node works asynchronously.
// Commands that are not safe to repeat run only once.
func (r *reader) follow(c command) {
	r.t.Helper()
	once := strings.Contains(c.text, "-X POST") || strings.Contains(c.text, "/stream") || strings.Contains(c.text, "restart")
	late := time.After(patience)
	for first := ""; ; {
		got, err := r.shell(c.text)
		if err == nil && r.same(c.output, got) {
			return
		}
		if first == "" {
			first = got
		}
		select {
		case <-late:
			once = true
		default:
		}
		if once {
			r.t.Errorf("line %d: %v\nfirst output:\n%s\nlast output:\n%s\nwant:\n%s", c.line, err, first, got, c.output)
			return
		}
	}
}

// shell runs a script from the document and returns its output, with real addresses replaced by the document's.
func (r *reader) shell(script string) (string, error) {
	r.t.Helper()
	// The prelude replaces go run, make and docker with stubs.
	const prelude = `go() { while [ "$1" != ./cmd/aquifer ]; do shift || return; done; shift; aquifer "$@"; }; ` +
		`make() { grep -q "^$1:" "$ROOT/Makefile"; }; ` +
		`docker() { curl -sf "$FLEET/$2/$3"; }; `
	root, err := filepath.Abs("../..")
	if err != nil {
		r.t.Fatal(err)
	}
	cmd := exec.CommandContext(r.t.Context(), "sh", "-ec", prelude+r.here(script))
	cmd.Dir = r.t.TempDir()
	cmd.Env = append(append(cmd.Environ(), "AQUIFER_SERVER="+r.url, "ROOT="+root, "SSL_CERT_FILE="), r.env...)
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	// Cancelling kills the shell's whole process group.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	if err = r.run(cmd); err != nil {
		err = fmt.Errorf("%w: %s", err, &errs)
	}
	return loadHeaders.ReplaceAllString(r.inDocument(out.String()), ""), err
}

// loadHeaders matches the headers that every response has, which the documents leave out.
var loadHeaders = regexp.MustCompile(`(?m)^X-Aqueduct-(Fullness|Http-Users|Http-Capacity|Ws-Sessions|Ws-Capacity): \d+\n`)

// run runs cmd, and calls the functions from r.orders until cmd exits.
func (r *reader) run(cmd *exec.Cmd) error {
	ended := make(chan error, 1)
	go func() { ended <- cmd.Run() }()
	for {
		select {
		case err := <-ended:
			return err
		case order := <-r.orders:
			order()
		}
	}
}

// here replaces the document's addresses and IDs with those of this run.
func (r *reader) here(text string) string {
	pairs := []string{"http://localhost:8080", r.url, "localhost:8080", strings.TrimPrefix(r.url, "http://")}
	for _, p := range r.names {
		pairs = append(pairs, p.document, p.here)
	}
	for document, here := range r.ids {
		pairs = append(pairs, document, here)
	}
	return strings.NewReplacer(pairs...).Replace(text)
}

// inDocument replaces the addresses of this run with the document's.
func (r *reader) inDocument(text string) string {
	pairs := []string{strings.TrimPrefix(r.url, "http://"), "localhost:8080", "\r", ""}
	for _, p := range r.names {
		pairs = append(pairs, p.here, p.document)
	}
	return strings.NewReplacer(pairs...).Replace(text)
}

// idPattern matches job IDs and cursors. They differ in each run, but must be consistent within a document.
var idPattern = regexp.MustCompile(`[0-9a-f]{32}|\bAQ[\w-]{21}`)

// same reports whether text matches the document, apart from IDs and unpredictable values. On a match, it records
// which ID of this run corresponds to each ID in the document.
func (r *reader) same(document, text string) bool {
	document, text = masked(document), masked(text)
	if idPattern.ReplaceAllString(document, "NAMED") != idPattern.ReplaceAllString(text, "NAMED") {
		return false
	}
	learned := map[string]string{}
	names := idPattern.FindAllString(text, -1)
	for i, name := range idPattern.FindAllString(document, -1) {
		if known := r.ids[name] + learned[name]; known != "" && known != names[i] {
			return false
		}
		if r.ids[name] == "" {
			learned[name] = names[i]
		}
	}
	maps.Copy(r.ids, learned)
	return true
}

// unpredictable matches values that vary between runs, such as times and sizes. Its groups capture the text before the value.
var unpredictable = regexp.MustCompile(`(?m)` +
	`("(?:duration_ms|elapsed_ms|wait_ms|run_ms|eta_ms|current|memory_mb|memory_limit_mb|db_bytes|db_max_bytes)":|(?:db_size|memory) |^Content-Length: ` +
	`|^X-Aqu(?:educt|ifer)-(?:Active-Queues|Queue-Backlog|Queue-Depth|Total-Jobs|Upstream-Backlog): )\d+` +
	`|()\b1\d{12}\b` +
	`|((?:^|")(?:Date|l8_public_key)(?:: |":"))[^"\n]*`)

// masked replaces unpredictable values with # and compacts JSON.
func masked(text string) string {
	var oneLine bytes.Buffer
	if json.Compact(&oneLine, []byte(text)) == nil {
		text = oneLine.String()
	}
	return strings.TrimSpace(unpredictable.ReplaceAllString(text, "${1}${2}${3}#"))
}

// expectRequest waits until the node has sent the request in an http block.
func (r *reader) expectRequest(b block) {
	r.t.Helper()
	late := time.After(patience)
	for {
		requests := r.world.sent()
		for _, got := range requests {
			if r.same(sortedHeader(b.text), r.inDocument(got)) {
				return
			}
		}
		select {
		case <-late:
			r.t.Errorf("line %d: want:\n%s\nthe node sent:\n%s", b.line, sortedHeader(b.text), strings.Join(requests, "\n--\n"))
			return
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// sortedHeader returns the request with its header names in canonical form and its header lines sorted.
func sortedHeader(request string) string {
	head, body, _ := strings.Cut(request, "\n\n")
	lines := strings.Split(head, "\n")
	for i, line := range lines[1:] {
		name, value, _ := strings.Cut(line, ":")
		lines[i+1] = textproto.CanonicalMIMEHeaderKey(name) + ":" + value
	}
	slices.Sort(lines[1:])
	return strings.Join(lines, "\n") + "\n\n" + body
}

// configure validates a yaml block with aquifer config.
func (r *reader) configure(b block) {
	r.t.Helper()
	path := filepath.Join(r.t.TempDir(), "targets.yaml")
	if err := os.WriteFile(path, []byte(b.text), 0o600); err != nil {
		r.t.Fatal(err)
	}
	cmd := exec.CommandContext(r.t.Context(), "aquifer", "config")
	cmd.Env = append(cmd.Environ(), fmt.Sprintf("CONFIG_PATH=%s", path))
	for _, name := range []string{"OPENAI_KEY", "EU_KEY", "TEAM_A_KEY", "TEAM_B_KEY"} {
		cmd.Env = append(cmd.Env, name+"=example-"+name)
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		r.t.Errorf("line %d: %v: %s", b.line, err, out)
	}
}
