package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"text/tabwriter"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// operationsCommand groups the commands for the cancellations and deletions that are stored for absent nodes.
type operationsCommand struct {
	List     operationListCommand `cmd:"" default:"withargs" help:"List the stored operations. This is the default subcommand."`
	Withdraw withdrawCommand      `cmd:"" help:"Keep a stored operation from the nodes that have not applied it yet."`
}

type operationListCommand struct {
	JSON bool `name:"json" help:"Print each operation as a line of JSON."`
	nodeFlags
}

func (c *operationListCommand) Run(p *process, node *client.Client) error {
	w := tabwriter.NewWriter(p.stdout, 0, 0, 2, ' ', 0)
	none := true
	for op, err := range node.Operations(context.Background()) {
		switch {
		case err != nil:
			return cmp.Or(w.Flush(), c.explainNewRoute(err)) // the operations before an error are valid
		case c.JSON:
			if err := printJSON(p.stdout, op); err != nil {
				return err
			}
			continue
		case none:
			none = false
			fmt.Fprintln(w, "OPERATION\tMADE\tACTION\tSCOPE\tWAITS FOR\tCOVERS") // tabwriter buffers until Flush
		}
		scope, waitsFor := op.Scope, cmp.Or(strings.Join(op.WaitsFor, ","), "-")
		if op.Scope == client.ScopeRegion {
			scope = cmp.Or(op.Region, scope)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\n", printable(op.OperationID), formatDate(op.CreatedAt),
			printable(op.Action), printable(scope), printable(waitsFor), printable(formatCovered(op)))
	}
	if none && !c.JSON {
		fmt.Fprintln(p.stderr, "no stored operations")
	}
	return w.Flush()
}

// formatCovered says which jobs an operation covers.
func formatCovered(op client.Operation) string {
	switch {
	case op.JobID != "":
		return "job " + op.JobID
	case op.Filter != "":
		return op.Filter
	case op.Host != "":
		return "user " + op.UserID + " at " + op.Host
	case op.UserID != "":
		return "user " + op.UserID
	}
	return "all jobs"
}

func (*operationListCommand) examples() string {
	return `Examples:
  aquifer operations
  aquifer operations --json | jq 'select(.waits_for != [])'

A cancellation or a deletion that cannot reach a node is stored. That node applies it when it returns,
and so does one that takes its jobs over.

Try next: aquifer operations withdraw ID
`
}

type withdrawCommand struct {
	ID   nonEmpty `arg:"" name:"id" help:"Id of a stored operation."`
	JSON bool     `name:"json" help:"Print the node's response as JSON."`
	nodeFlags
}

func (c *withdrawCommand) Run(p *process, node *client.Client) error {
	w, err := node.WithdrawOperation(context.Background(), string(c.ID))
	if err != nil {
		return c.explainNewRoute(err)
	}
	if len(w.MissingNodes) > 0 {
		fmt.Fprintf(p.stderr, "aquifer: warning: not confirmed by %s; a node that has the operation applies it "+
			"until it reaches the others\n", printable(strings.Join(w.MissingNodes, ", ")))
	}
	if c.JSON {
		return printJSON(p.stdout, w)
	}
	_, err = fmt.Fprintf(p.stdout, "withdrew %s\n", printable(w.OperationID))
	return err
}

func (*withdrawCommand) examples() string {
	return `Examples:
  aquifer operations withdraw 5f0c1e9a7b3d2c48

It undoes nothing: the jobs that are cancelled or deleted by now stay so. The exit code is 4 if the
operation is unknown.
`
}

// explainNewRoute is explain for a command whose route v0.13.0 lacks.
func (f nodeFlags) explainNewRoute(err error) error {
	if errors.Is(err, client.ErrForeign) {
		return fail(exitUsage, "the server at %s is no Aquifer node, or runs v0.13.0, which lacks this command", f.shown())
	}
	return f.explain(err)
}
