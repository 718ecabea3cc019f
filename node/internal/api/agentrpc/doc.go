// Package agentrpc holds what the MCP and A2A adapters have in common: the checks of a JSON-RPC request over HTTP, waiting
// for a job's result, and the form in which an agent sees results and errors.
package agentrpc
