package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
)

// A tool is a program that calls one API with its default address, retries and timeouts.
type tool struct {
	name string
	api  api
	// script is a shell command. It gets INSTALLED, PROGRAMS, MODEL, CALLS, REPLY_TEXT and the API's key in its environment.
	script string
	// env and files are the user's configuration, which exists before aquifer run starts.
	env   []string
	files map[string]string
	// ignoresProxy marks a tool that --intercept cannot catch.
	ignoresProxy bool
	// passes is how often the script runs, each time with the same prompts and under an aquifer run of its own.
	passes int
	calls  int // in each pass
	// successes returns the number of calls of a pass that got the reply.
	successes func(dir, output string) (int, error)
}

// An api is a provider's API at its real host.
type api struct {
	host, model string
	prefix      string   // of the format's paths
	variables   []string // in which the tools look for the API key
	format      llmsim.Format
	style       llmsim.LimitStyle
	sockets     bool // also accepts WebSockets
}

var (
	openAIChat = api{host: "api.openai.com", model: "gpt-4o", variables: []string{"OPENAI_API_KEY"},
		format: llmsim.OpenAI{}, style: llmsim.OpenAI{}}
	openAIResponses = api{host: "api.openai.com", model: "gpt-5", variables: []string{"OPENAI_API_KEY", "CODEX_API_KEY"},
		format: llmsim.OpenAIResponses{}, style: llmsim.OpenAI{}}
	anthropic = api{host: "api.anthropic.com", model: "claude-sonnet-4-6", variables: []string{"ANTHROPIC_API_KEY"},
		format: llmsim.Anthropic{}, style: llmsim.Anthropic{}}
	gemini = api{host: "generativelanguage.googleapis.com", model: "gemini-2.5-flash", variables: []string{"GOOGLE_GENERATIVE_AI_API_KEY"},
		format: llmsim.Gemini{}, style: llmsim.Gemini{}}
	bedrock = api{host: "bedrock-runtime.us-east-1.amazonaws.com", model: "amazon.nova-lite-v1:0",
		variables: []string{"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"}, format: llmsim.Bedrock{}, style: llmsim.Bedrock{}}
	groq = api{host: "api.groq.com", model: "llama-3.3-70b-versatile", variables: []string{"GROQ_API_KEY"},
		format: llmsim.Groq{}, style: llmsim.Groq{}}
	mistral = api{host: "api.mistral.ai", model: "mistral-small-latest", variables: []string{"MISTRAL_API_KEY"},
		format: llmsim.Mistral{}, style: llmsim.Mistral{}}
	cohere = api{host: "api.cohere.com", model: "command-a-03-2025", variables: []string{"CO_API_KEY"},
		format: llmsim.Cohere{}, style: llmsim.Cohere{}}
	together = api{host: "api-inference.together.ai", model: "openai/gpt-oss-120b", variables: []string{"TOGETHER_API_KEY"},
		format: llmsim.OpenAI{}, style: llmsim.OpenAI{}}
	deepSeek = api{host: "api.deepseek.com", model: "deepseek-v4-flash", variables: []string{"DEEPSEEK_API_KEY"},
		format: llmsim.OpenAI{}, style: llmsim.OpenAI{}}
	// openRouter is used as an OpenAI-compatible API, so its API key is in OpenAI's variable.
	openRouter = api{host: "openrouter.ai", prefix: "/api", model: "gpt-4o", variables: []string{"OPENAI_API_KEY"},
		format: llmsim.OpenAI{}, style: llmsim.OpenAI{}}
)

const (
	inspectScript = `inspect eval "$PROGRAMS/inspect_task.py" -T calls=$CALLS -T reply="$REPLY_TEXT" --model openai/$MODEL \
		--log-dir logs --log-format json`
	promptfooScript = `{ echo n; seq $CALLS; } >tests.csv
		promptfoo eval --prompts 'Question {{n}}' --providers openai:chat:$MODEL --tests tests.csv --output results.json`
	codexScript = `for n in $(seq $CALLS); do
			mkdir codex-$n; CODEX_HOME=$PWD/codex-$n codex exec --skip-git-repo-check --model $MODEL "Question $n" >reply-$n &
		done; wait; cat reply-*`
	claudeScript = `for n in $(seq $CALLS); do
			CLAUDE_CONFIG_DIR=$PWD/claude-$n claude --model $MODEL --print "Question $n" </dev/null >reply-$n &
		done; wait; cat reply-*`
	// Curator would download a tokenizer, of which LiteLLM has a copy.
	curatorScript = `TIKTOKEN_CACHE_DIR=$(echo "$INSTALLED"/curator/lib/*/site-packages/litellm/litellm_core_utils/tokenizers) \
		"$INSTALLED/curator/bin/python" "$PROGRAMS/curator_job.py" `
	aiderScript = `seq -f 'Question %g' $CALLS | "$INSTALLED/aider/bin/aider" --model openai/$MODEL --no-git --yes-always --no-pretty \
		--no-check-update --no-analytics --no-show-release-notes`
)

func newTool(name string, a api, script string) tool {
	return tool{name: name, api: a, script: script, passes: 1, calls: 12, successes: printedReplies}
}

func allTools() []tool {
	vercel := func(provider string, a api) tool {
		return newTool("vercel-"+provider, a, `node "$PROGRAMS/vercel.ts" `+provider+` $MODEL $CALLS`)
	}
	python := func(name string, a api) tool {
		return newTool(name, a, `python "$PROGRAMS/clients.py" `+strings.ReplaceAll(name, "-", "_")+` $MODEL $CALLS`)
	}
	inspect := newTool("inspect-ai", openAIResponses, inspectScript)
	inspect.successes = inspectSuccesses
	promptfoo := newTool("promptfoo", openAIChat, promptfooScript)
	promptfoo.passes, promptfoo.successes = 2, promptfooSuccesses
	// Codex prefers a WebSocket. The node makes it fall back to HTTP, so the summary must have its tokens.
	codexSocket := newTool("codex-websocket", openAIResponses, codexScript)
	codexSocket.api.sockets, codexSocket.calls = true, burst
	aider := func(name string, a api, flags string) tool {
		t := newTool(name, a, aiderScript+flags)
		t.calls = burst // one after another
		return t
	}
	aiderFile := aider("aider-file", openRouter, "")
	aiderFile.files = map[string]string{".aider.conf.yml": "openai-api-base: https://openrouter.ai/api/v1\n"}
	curator := func(name, backend string, a api) tool {
		return newTool("curator-"+name, a, curatorScript+backend+` $MODEL $CALLS`)
	}
	curatorAnthropic := curator("anthropic", "anthropic", anthropic)
	curatorAnthropic.api.model = "claude-3-5-sonnet-latest" // Curator asks this model for the rate limits
	curatorDeepSeek := curator("deepseek", "openai", deepSeek)
	curatorDeepSeek.env, curatorDeepSeek.ignoresProxy = []string{"OPENAI_BASE_URL=https://api.deepseek.com/v1"}, true
	claude := newTool("claude-code", anthropic, claudeScript)
	claude.calls = burst + 2 // a process for each
	geminiCLI := newTool("gemini-cli", gemini, `gemini --skip-trust --model $MODEL --prompt Question`)
	geminiCLI.api.variables, geminiCLI.calls = []string{"GEMINI_API_KEY"}, 1
	return []tool{
		vercel("openai", openAIResponses),
		vercel("anthropic", anthropic),
		vercel("google", gemini),
		python("llamaindex", openAIChat),
		python("openai-agents", openAIResponses),
		python("pydantic-ai", anthropic),
		inspect,
		promptfoo,
		newTool("codex-http", openAIResponses, codexScript),
		codexSocket,
		python("boto3", bedrock),
		python("groq", groq),
		python("mistral", mistral),
		python("cohere", cohere),
		python("together", together),
		aider("aider", openAIChat, ""),
		aider("aider-flag", openRouter, " --openai-api-base https://openrouter.ai/api/v1"),
		aiderFile,
		curator("openai", "openai", openAIChat),
		curatorAnthropic,
		curatorDeepSeek,
		claude,
		geminiCLI,
	}
}

func printedReplies(_, output string) (n int, _ error) {
	for line := range strings.Lines(output) {
		if strings.TrimSpace(line) == reply {
			n++
		}
	}
	return n, nil
}

func inspectSuccesses(dir, _ string) (n int, _ error) {
	var log struct {
		Samples []struct{ Output struct{ Completion string } }
	}
	err := readJSON(filepath.Join(dir, "logs", "*questions*.json"), &log)
	for _, sample := range log.Samples {
		if sample.Output.Completion == reply {
			n++
		}
	}
	return n, err
}

func promptfooSuccesses(dir, _ string) (n int, _ error) {
	var file struct {
		Results struct {
			Results []struct{ Response struct{ Output string } }
		}
	}
	path := filepath.Join(dir, "results.json")
	if err := readJSON(path, &file); err != nil {
		return 0, err
	}
	for _, result := range file.Results.Results {
		if result.Response.Output == reply {
			n++
		}
	}
	return n, os.Remove(path) // the next pass must write its own
}

// readJSON decodes the only file that matches a pattern.
func readJSON(pattern string, v any) error {
	paths, _ := filepath.Glob(pattern) // a bad pattern matches nothing
	if len(paths) != 1 {
		return fmt.Errorf("%d files match %s, want 1", len(paths), pattern)
	}
	data, err := os.ReadFile(paths[0])
	if err != nil {
		return err
	}
	return json.Unmarshal(data, v)
}
