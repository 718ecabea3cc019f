//go:build unix

package main

import (
	"context"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/batchrun"
	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/runner"
	"github.com/aquifer-fleet/aquifer/internal/disk/textfile"
)

// batchCommand sends a file of requests, and writes a file of results.
type batchCommand struct {
	File   nonEmpty `arg:"" help:"A table (CSV, .xlsx, JSON or JSON lines), or the batch requests of OpenAI, Azure or Anthropic; - is standard input."`
	Output nonEmpty `short:"o" required:"" placeholder:"FILE" help:"File for the results. What earlier runs with this output have paid for is not sent again."`

	Encoding textfile.Encoding `placeholder:"NAME" help:"Code page of an input that is not UTF-8, such as windows-1252, big5 or shift_jis."`

	Rows      promptFlags    `embed:"" group:"For a table:"`
	Temporary temporaryFlags `embed:"" group:"On a temporary node, which aquifer run shares:"`
	Remote    remoteFlags    `embed:"" group:"On a running node:"`

	DryRun    bool       `help:"Print the first request, the lines to send and their estimated tokens, and send nothing."`
	Fresh     bool       `help:"Discard the answers of earlier runs with this output, and pay for every line again."`
	Limit     tokenCount `placeholder:"N" help:"Send only the first N lines. A later run reuses their results."`
	Header    []string   `sep:"none" placeholder:"'NAME: VALUE'" help:"Header of each request. May be repeated."`
	MaxTokens tokenCount `placeholder:"TOKENS" help:"Stop once this whole run has used this many input and output tokens."`
	KeepGoing bool       `help:"Do not stop when all calls fail alike, or the target is unreachable."`
	Quiet     bool       `short:"q" help:"Print no progress and no summary."`
}

func (c *batchCommand) Run(p *process) error {
	if err := c.checkNodeFlags(); err != nil {
		return err
	}
	prompt, err := c.prompt(p)
	if err != nil {
		return err
	}
	in, err := c.open(p)
	if err != nil {
		return err
	}
	defer in.Close()
	node, screen := &batchNode{batchCommand: c, process: p, leave: func() {}}, newBatchScreen(p, c.Quiet)
	if node.header, err = c.header(); err != nil {
		return err
	}
	for _, warning := range c.warnings(prompt) {
		screen.note(warning)
	}
	o := batchrun.Options{
		Input: in, InputName: string(c.File), Encoding: c.Encoding, Output: string(c.Output), Prompt: prompt, Connect: node.connect,
		Limit: int(c.Limit), MaxTokens: int64(c.MaxTokens), KeepGoing: c.KeepGoing, Fresh: c.Fresh,
		Note: screen.note, Show: screen.show,
	}
	defer func() { node.leave() }()
	return p.interruptible(func(ctx context.Context) error {
		if c.DryRun {
			plan, err := batchrun.DryRun(ctx, o)
			if err != nil {
				return node.explain(err)
			}
			return printPlan(p.stdout, plan)
		}
		summary, err := batchrun.Run(ctx, o)
		screen.erase()
		switch {
		case err == nil:
			return c.summarize(screen, summary)
		case ctx.Err() != nil:
			screen.note("interrupted; run " + c.sameCommand() + " to continue")
		}
		return node.explain(err)
	})
}

// sameCommand names the command that continues this run.
func (c *batchCommand) sameCommand() string {
	if c.Fresh {
		return "the same command without --fresh"
	}
	return "the same command"
}

// open opens the input, unless it is also the output.
func (c *batchCommand) open(p *process) (io.ReadCloser, error) {
	input, _ := os.Stat(string(c.File))
	if output, err := os.Stat(string(c.Output)); err == nil && os.SameFile(input, output) {
		return nil, fail(exitUsage, "--output must differ from the input, got %s for both", c.Output)
	}
	in, err := p.open(string(c.File))
	if err != nil {
		return nil, &exitError{code: exitUsage, err: err}
	}
	return in, nil
}

func printPlan(w io.Writer, p batchrun.Plan) error {
	var text string
	if p.First != nil {
		_ = p.First.Indent(jsontext.WithIndent("  ")) // it is valid
		text = fmt.Sprintf("POST %s\n%s\n", printable(p.Endpoint), escapeUnprintable(p.First))
	}
	text += fmt.Sprintf("%s to send, %d from earlier runs, about %d input tokens", plural(p.Lines, "line"), p.Reused, p.InputTokens)
	if p.Unlimited {
		text += " and no limit on output tokens"
	} else {
		text += fmt.Sprintf(" and at most %d output tokens", p.OutputTokens)
	}
	_, err := fmt.Fprintln(w, text)
	return err
}

func (c *batchCommand) summarize(screen *batchScreen, s batchrun.Summary) error {
	parts := []string{fmt.Sprintf("wrote %s to %s", plural(s.Lines, "line"), c.Output)}
	if s.Reused > 0 {
		parts = append(parts, fmt.Sprint(s.Reused, " from earlier runs"))
	}
	if s.Skipped > 0 {
		parts = append(parts, fmt.Sprint(s.Skipped, " empty and not sent"))
	}
	if s.Omitted > 0 {
		parts = append(parts, fmt.Sprint(s.Omitted, " more past --limit"))
	}
	if !c.Quiet {
		screen.note(fmt.Sprintf("%s, %d failed, %d tokens used", strings.Join(parts, ", "), s.Failed, s.Tokens))
	}
	if s.Spare > 0 && !c.Quiet {
		screen.note(fmt.Sprintf("%s also keeps %s to other requests, until a run with --fresh", s.Journal, plural(s.Spare, "answer")))
	}
	for _, note := range s.Copies {
		screen.note(note)
	}
	if s.CutOff > 0 {
		limit := "--max-output-tokens"
		if c.Rows.Model == "" {
			limit = "limit in the input"
		}
		screen.note(fmt.Sprintf("the token limit has cut off %s; a higher %s pays only for those", plural(s.CutOff, "answer"), limit))
	}
	if s.Mismatched > 0 {
		screen.note(fmt.Sprintf("the model broke the schema in %s; the error column says how", plural(s.Mismatched, "row")))
	}
	if s.Empty > 0 {
		screen.note(fmt.Sprintf("the model wrote no text for %s; the error column says why", plural(s.Empty, "row")))
	}
	if s.Failed > 0 {
		return fail(exitJobFailed, "%s failed, the first with %s\nRun %s to retry.",
			plural(s.Failed, "line"), printable(s.FirstError), c.sameCommand())
	}
	return nil
}

// explain gives an error of the run its exit code.
func (n *batchNode) explain(err error) error {
	text := strings.Split(err.Error(), "\n")
	for i := range text {
		text[i] = printable(text[i])
	}
	code := exitFailed
	response, _ := errors.AsType[*batchrun.StatusError](err)
	switch {
	case errors.As(err, new(*exitError)):
		return err
	case response != nil && needsToken(response.Status):
		return explainToken(response.Message)
	case response != nil && response.Status == http.StatusNotFound: // there is no such route
		code = exitUsage
	case errors.Is(err, batchrun.ErrUnavailable):
		code = exitTryLater
	case errors.As(err, new(batchrun.InputError)), errors.As(err, new(runner.ConfigError)):
		code = exitUsage
	case errors.Is(err, batchrun.ErrStopped):
		text = append(text, "The results so far are kept, and "+n.sameCommand()+" continues.")
	}
	return fail(code, "%s", strings.Join(text, "\n"))
}

func (*batchCommand) examples() string {
	return `Examples:
  aquifer batch prompts.jsonl -o results.jsonl --model gpt-4o-mini
  aquifer batch reviews.csv -o answers.csv --model gpt-4o-mini --prompt 'Summarize: {text}' --dry-run
  aquifer batch reviews.xlsx -o answers.xlsx --model qwen3 --base-url http://localhost:8000/v1 \
      --prompt-file prompt.txt --schema schema.json --limit 5
  aquifer batch requests.jsonl -o results.jsonl --server http://localhost:8080 --route openai

The API key and the base URL come from the SDKs' variables, such as OPENAI_API_KEY. After Ctrl-C, a
crash or an edit of the input, the same command sends only the lines that have no successful result.
The exit code is 3 if a line failed.

The name of the output chooses its format: .csv, .xlsx, .jsonl or .json. A CSV input gives only CSV or
.xlsx. The output is always UTF-8. In a prompt, {{text}} is a literal {text}, and a row with no text for
the prompt is not sent. A field of --schema that the input already has gets the prefix answer_. With
--server, Ctrl-C cancels the remaining lines, and keeps the results.
`
}
