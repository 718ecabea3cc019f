// Package agentrpc holds what the MCP and A2A adapters have in common: the checks of a JSON-RPC request over HTTP, waiting
// for a job's result, and the form in which an agent sees results and errors.
//
// A wait for a job whose target is down ends within 20 s. So does one after a failed attempt, if the target's entry
// raises max_retries.
package agentrpc
