//go:build unix

package main

import (
	"cmp"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"maps"
	"math"
	"os"
	"regexp"
	"strconv"
	"strings"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/batchrun"
	"github.com/aquifer-fleet/aquifer/internal/disk/textfile"
)

// longestAnswer is the largest --max-tokens that may be meant for one answer.
const longestAnswer = 32_768

var (
	textFileName = regexp.MustCompile(`^\S+\.(txt|md)$`)
	// openAIModel matches OpenAI's hosted models. The newer ones reject max_tokens, which is all that some other servers know.
	openAIModel = regexp.MustCompile(`^(ft:)?(gpt-\d|chatgpt|o\d)`)
)

// promptFlags turn a row into a request.
type promptFlags struct {
	Model           nonEmpty   `placeholder:"NAME" help:"Model to ask."`
	Prompt          nonEmpty   `xor:"prompt" placeholder:"TEXT" help:"Message for each row, in which {name} stands for the column of that name (default: the row's prompt or messages)."`
	PromptFile      nonEmpty   `xor:"prompt" placeholder:"FILE" help:"File with the text of --prompt."`
	System          nonEmpty   `xor:"system" placeholder:"TEXT" help:"System prompt, which may name columns too."`
	SystemFile      nonEmpty   `xor:"system" placeholder:"FILE" help:"File with the text of --system."`
	Schema          nonEmpty   `placeholder:"FILE" help:"JSON Schema of an answer. Each of its fields gets a column."`
	Temperature     nonEmpty   `placeholder:"NUMBER" help:"Sampling temperature, such as 0."`
	MaxOutputTokens tokenCount `placeholder:"TOKENS" help:"Limit each answer to this many tokens (default at Anthropic: 4096)."`
	Body            nonEmpty   `placeholder:"JSON" help:"More fields of each request, such as '{\"top_p\": 0.9}'."`
}

func (c *batchCommand) prompt(p *process) (prompt batchrun.Prompt, err error) {
	f := c.Rows
	switch {
	case f == promptFlags{}:
		return prompt, nil
	case f.Model == "":
		return prompt, fail(exitUsage, "a table needs --model, and a file of whole requests takes no flags for its prompts")
	}
	prompt = batchrun.Prompt{API: batchrun.OpenAI, Model: string(f.Model)}
	route, _, _ := strings.Cut(c.route(p, batchrun.OpenAI), "/")
	if route == string(batchrun.Anthropic) {
		prompt.API = batchrun.Anthropic
	}
	template, templateErr := readTextFlag("--prompt-file", f.PromptFile)
	system, systemErr := readTextFlag("--system-file", f.SystemFile)
	schema, schemaErr := readTextFlag("--schema", f.Schema)
	if err := cmp.Or(templateErr, systemErr, schemaErr); err != nil {
		return prompt, err
	}
	prompt.Template, prompt.System = cmp.Or(template, string(f.Prompt)), cmp.Or(system, string(f.System))
	if schema != "" {
		if prompt.Schema, err = batchrun.ParseSchema([]byte(schema)); err != nil {
			return prompt, fail(exitUsage, "--schema %s: %v", f.Schema, err)
		}
	}
	prompt.Body, err = f.body(route)
	return prompt, err
}

// readTextFlag returns the text of a flag's file without its last line end, or "" if the flag is not set.
func readTextFlag(flag string, path nonEmpty) (string, error) {
	if path == "" {
		return "", nil
	}
	text, err := os.ReadFile(string(path))
	if err != nil {
		return "", fail(exitUsage, "%s: %v", flag, err)
	}
	text, err = textfile.DecodeStrict(text) // --encoding describes only the input, which often comes from another program
	switch {
	case err != nil:
		return "", fail(exitUsage, "%s %s: %v", flag, path, err)
	case strings.TrimSpace(string(text)) == "":
		return "", fail(exitUsage, "%s must be a file with text, got the empty file %s", flag, path)
	}
	return strings.TrimRight(string(text), "\n"), nil
}

// body returns the fields of --body, with those of the other flags.
func (f promptFlags) body(route string) (body map[string]jsontext.Value, _ error) {
	if f.Body != "" && json.Unmarshal([]byte(f.Body), &body) != nil {
		return nil, fail(exitUsage, "--body must be a JSON object, got %q", f.Body)
	}
	reserved, fields := []string{"model", "messages", "stream"}, make(map[string]jsontext.Value)
	if f.Schema != "" {
		reserved = append(reserved, "response_format")
	}
	if f.Temperature != "" {
		t, err := strconv.ParseFloat(string(f.Temperature), 64)
		if err != nil || t < 0 || math.IsNaN(t) || math.IsInf(t, 0) {
			return nil, fail(exitUsage, "--temperature must be a number, 0 or more, got %q", f.Temperature)
		}
		reserved, fields["temperature"] = append(reserved, "temperature"), strconv.AppendFloat(nil, t, 'f', -1, 64)
	}
	if f.MaxOutputTokens > 0 {
		name := "max_tokens"
		if route == string(batchrun.Azure) || openAIModel.MatchString(string(f.Model)) {
			name = "max_completion_tokens"
		}
		reserved, fields[name] = append(reserved, "max_tokens", "max_completion_tokens"), fmt.Append(nil, int64(f.MaxOutputTokens))
	}
	for _, name := range reserved {
		if body[name] != nil {
			return nil, fail(exitUsage, "--body must not set %s, which the command or another flag sets", name)
		}
	}
	maps.Copy(fields, body)
	return fields, nil
}

// warnings describes the flags that are valid, and probably do not mean what the user wants.
func (c *batchCommand) warnings(prompt batchrun.Prompt) (warnings []string) {
	for _, f := range []struct{ flag, text string }{{"--prompt", string(c.Rows.Prompt)}, {"--system", string(c.Rows.System)}} {
		info, err := os.Stat(f.text)
		isFile := err == nil && info.Mode().IsRegular()
		if isFile || textFileName.MatchString(f.text) && !strings.Contains(f.text, "{") {
			warnings = append(warnings, fmt.Sprintf("%s takes %q as its text; use %[1]s-file to send that file", f.flag, f.text))
		}
	}
	if c.MaxTokens > 0 && c.MaxTokens <= longestAnswer && c.Rows.MaxOutputTokens == 0 {
		warnings = append(warnings,
			fmt.Sprintf("--max-tokens %d is the budget of the whole run; --max-output-tokens limits each answer", c.MaxTokens))
	}
	if n, _ := strconv.Atoi(string(prompt.Body["n"])); n > 1 {
		warnings = append(warnings,
			fmt.Sprintf("--body pays for %d answers to each row, and the output shows only the first; repeat the row instead", n))
	}
	return warnings
}
