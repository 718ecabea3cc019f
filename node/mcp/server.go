package mcp

import (
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"strings"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"
	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/aquifer-fleet/aquifer/internal/version"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/api/agentrpc"
)

const instructions = "Aquifer sends HTTP requests for you from a durable queue, no faster than each API allows, and retries them. " +
	"Call aquifer_enqueue_job for each request, then aquifer_wait_job for its response. " +
	"Enqueue all independent requests before you wait; you need not pace them."

const (
	jobURIPrefix = "aquifer://jobs/"
	// codeUnknownResource is the JSON-RPC error code for a resource that does not exist. From protocol version invalidParamsSince on,
	// the code is that of invalid parameters.
	codeUnknownResource = -32002
	invalidParamsSince  = "2026-07-28"
)

// server implements the tools and the resource on top of a node's API. Its fields are immutable.
type server struct {
	sdk  *sdk.Server
	node *client.Client
	// stopping ends when endWaits is called. The calls of aquifer_wait_job then return.
	stopping context.Context
	endWaits context.CancelFunc
}

// newServer returns a server whose tool aquifer_enqueue_job has the input schema enqueue.
func newServer(node *client.Client, enqueue schema) *server {
	s := &server{node: node}
	s.stopping, s.endWaits = context.WithCancel(context.Background())
	s.sdk = sdk.NewServer(&sdk.Implementation{Name: "aquifer", Title: "Aquifer", Version: version.String()}, &sdk.ServerOptions{
		Instructions: instructions,
		// The lists never change, so clients need not subscribe to them.
		Capabilities: &sdk.ServerCapabilities{Tools: &sdk.ToolCapabilities{}, Resources: &sdk.ResourceCapabilities{}},
	})
	s.addTools(enqueue)
	s.sdk.AddResourceTemplate(&sdk.ResourceTemplate{
		Name: "job", URITemplate: jobURIPrefix + "{job_id}", MIMEType: "application/json",
		Description: "A job with its status, its attempts and its result.",
	}, s.readJob)
	return s
}

// handle adapts a tool's function to the SDK. An error becomes a result with isError, because the model sees only results.
func handle[Result any](call func(context.Context, *sdk.CallToolRequest) (Result, error)) sdk.ToolHandler {
	return func(ctx context.Context, request *sdk.CallToolRequest) (*sdk.CallToolResult, error) {
		if args := request.Params.Arguments; len(args) == 0 || args.Kind() == 'n' {
			request.Params.Arguments = []byte("{}")
		}
		result, err := call(ctx, request)
		if err != nil {
			return toolResult(agentrpc.ProblemOf(err), true)
		}
		return toolResult(result, false)
	}
}

// toolResult returns v both as structured content and, for clients that read only text, as JSON text.
func toolResult(v any, isError bool) (*sdk.CallToolResult, error) {
	text, err := json.Marshal(v, json.Deterministic(true), jsontext.AllowInvalidUTF8(true))
	if err != nil {
		return nil, err
	}
	return &sdk.CallToolResult{
		Content: []sdk.Content{&sdk.TextContent{Text: string(text)}}, StructuredContent: jsontext.Value(text), IsError: isError,
	}, nil
}

// arguments decodes the arguments of a call and rejects unknown arguments.
func arguments[Args any](request *sdk.CallToolRequest) (args Args, err error) {
	err = json.Unmarshal(request.Params.Arguments, &args, json.RejectUnknownMembers(true))
	bad, ok := errors.AsType[*json.SemanticError](err)
	switch {
	case !ok:
		return args, err
	case errors.Is(err, json.ErrUnknownName):
		return args, fault.New(fault.Invalid, "%s has no argument %q", request.Params.Name, bad.JSONPointer.LastToken())
	case bad.JSONPointer == "":
		return args, fault.New(fault.Invalid, "the arguments must be a JSON object")
	default:
		return args, fault.New(fault.Invalid, "%s must have the type that the tool's schema states", bad.JSONPointer.LastToken())
	}
}

// readJob serves the resource of a job.
func (s *server) readJob(ctx context.Context, request *sdk.ReadResourceRequest) (*sdk.ReadResourceResult, error) {
	j, err := s.job(ctx, strings.TrimPrefix(request.Params.URI, jobURIPrefix))
	if err != nil {
		rpcErr := &jsonrpc.Error{Code: jsonrpc.CodeInternalError, Message: agentrpc.ProblemOf(err).Message}
		switch {
		case fault.Is(err, fault.NotFound) && request.ProtocolVersion() < invalidParamsSince:
			rpcErr.Code = codeUnknownResource
		case fault.Is(err, fault.NotFound), fault.Is(err, fault.Invalid):
			rpcErr.Code = jsonrpc.CodeInvalidParams
		}
		rpcErr.Data, _ = json.Marshal(map[string]string{"uri": request.Params.URI}) // decoded JSON is valid UTF-8
		return nil, rpcErr
	}
	text, err := json.Marshal(j, json.Deterministic(true))
	if err != nil {
		return nil, err
	}
	return &sdk.ReadResourceResult{
		CacheScope: "private", // a gateway may give a public resource to any user
		Contents:   []*sdk.ResourceContents{{Text: string(text)}},
	}, nil
}
