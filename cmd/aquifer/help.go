package main

import (
	"fmt"
	"io"

	"github.com/alecthomas/kong"
)

const description = `Accepts HTTP jobs, stores them on disk, and sends them to each target within its ` +
	`rate limit, fairly between tenants. Results are available by stream, webhook or polling. ` +
	`A route does the same for an existing SDK: its calls wait for the quota instead of failing with 429.`

const firstSteps = `Start here:
  aquifer proxy localhost:3000          protect and balance any HTTP servers, at localhost:8088
  aquifer run -- python eval.py         pace a program's calls to OpenAI, Anthropic and Gemini
  aquifer batch in.jsonl -o out.jsonl   send a file of prompts, and get a file of results
  aquifer demo                          see it work; needs nothing else
  aquifer                               run a node on port 8080, with its store in ./aquifer.db
  aquifer --port 9000 --db DIR --config FILE
                                        the same with another port, store and YAML file
  aquifer job submit --url URL --wait
                                        submit a job and wait for its result
  aquifer status                        what the node is doing
  aquifer config                        every setting, with its value

A node is configured by environment variables, such as PORT, DB_PATH and AQUIFER_LOG_LEVEL, and by the
YAML file that CONFIG_PATH names, which sets each target's limits and the routes. With
  routes: {openai: {url: "https://api.openai.com"}}
an SDK's base URL is http://localhost:8080/via/openai/v1. The client commands talk to the node at
--server or AQUIFER_SERVER.

` + exitTable

// exampleProvider is a command whose help ends with examples.
type exampleProvider interface{ examples() string }

// printHelp prints a command's help, followed by its examples.
func printHelp(options kong.HelpOptions, ctx *kong.Context) error {
	if err := kong.DefaultHelpPrinter(options, ctx); err != nil {
		return err
	}
	selected := ctx.Selected()
	if selected == nil {
		return section(ctx.Stdout, firstSteps)
	}
	if t, ok := selected.Target.Addr().Interface().(exampleProvider); ok {
		return section(ctx.Stdout, t.examples())
	}
	return nil
}

func section(w io.Writer, text string) error {
	_, err := fmt.Fprintf(w, "\n%s", text)
	return err
}
