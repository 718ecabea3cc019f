package main

import (
	"fmt"
	"io"

	"github.com/alecthomas/kong"
)

// description precedes the list of commands. Kong wraps its paragraphs, and keeps the indented lines.
const description = `Aquifer is a load balancer with a durable queue. When your servers or a model API are at their limit,
requests wait, fairly between users, instead of failing. Start here:

  aquifer serve                          queue durable jobs, at port 8080
  aquifer job submit --url URL           have that node send and retry a request
  aquifer proxy host-1:8000 host-2:8000  balance servers, at localhost:8088
  aquifer run -- python eval.py          pace a program's model calls
  aquifer batch in.jsonl -o out.jsonl    send a file of prompts
  aquifer demo                           see it work; needs nothing else

For limits, tokens or a cluster, run "aquifer serve --config FILE" with routes such as these:

  routes:
    app:
      urls: ["http://host-1:8000", "http://host-2:8000"]
      listen: localhost:8088
    openai:
      url: https://api.openai.com  # base URL: localhost:8080/via/openai/v1`

const helpFooter = `A node listens on port 8080 and keeps its store in ./aquifer.db. Environment
variables such as PORT, DB_PATH and CONFIG_PATH configure it, and "aquifer config"
lists them all. The client commands use the node at --server or AQUIFER_SERVER.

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
		return section(ctx.Stdout, helpFooter)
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
