package mcp

import (
	"context"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/api/agentrpc"
	"github.com/aquifer-fleet/aquifer/node/l8"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

var errNoJobID = fault.New(fault.Invalid, "job_id is required")

func (s *server) addTools(enqueue schema) {
	readOnly := &sdk.ToolAnnotations{ReadOnlyHint: true, OpenWorldHint: new(false)}
	s.sdk.AddTool(&sdk.Tool{
		Name: "aquifer_enqueue_job", InputSchema: enqueue,
		Description: "Queue an HTTP request and return its job_id at once. Aquifer stores the request, sends it within the API's " +
			"rate limit and retries it on failure. Get the response with aquifer_wait_job. If the error has retry_after_seconds, " +
			"wait that long and call again with the same idempotent_key.",
		Annotations: &sdk.ToolAnnotations{IdempotentHint: true},
	}, handle(s.enqueue))
	s.sdk.AddTool(&sdk.Tool{
		Name: "aquifer_wait_job", InputSchema: waitSchema(), Annotations: readOnly,
		Description: "Wait until a job has finished and return the API's response. A GET completes even with a 404. " +
			"Status failed comes with a reason, and with the response if there was one. " +
			"If timed_out is true, the job is still queued: call again. " +
			"With target_down, the API is down, and the job waits for it.",
	}, handle(s.wait))
	s.sdk.AddTool(&sdk.Tool{
		Name: "aquifer_get_job", InputSchema: jobSchema(), Annotations: readOnly,
		Description: "Return a job without waiting: its status, why it is waiting, its attempts and its result.",
	}, handle(s.get))
	s.sdk.AddTool(&sdk.Tool{
		Name: "aquifer_cancel_job", InputSchema: jobSchema(),
		Description: "Cancel an unfinished job. The job ends with status failed and reason cancelled. " +
			"The API may already have acted on a request that was in flight.",
		Annotations: &sdk.ToolAnnotations{IdempotentHint: true, OpenWorldHint: new(false)},
	}, handle(s.cancel))
	s.sdk.AddTool(&sdk.Tool{
		Name: "aquifer_append_message", InputSchema: appendSchema(),
		Description: "Write a message into a WebSocket session, such as a user's chat. Its clients get the message once, " +
			"even if they connect later.",
		Annotations: &sdk.ToolAnnotations{IdempotentHint: true, DestructiveHint: new(false), OpenWorldHint: new(false)},
	}, handle(s.appendMessage))
	s.sdk.AddTool(&sdk.Tool{
		Name: "aquifer_health", InputSchema: object(nil), Annotations: readOnly,
		Description: "Return the status of the Aquifer node, its backlog and how close it is to its limits.",
	}, handle(s.health))
	s.sdk.AddTool(&sdk.Tool{
		Name: "aquifer_l8_metadata", InputSchema: metadataSchema(), Annotations: readOnly,
		Description: "Return the node's L8 metadata, with the public key that verifies its webhooks.",
	}, handle(s.l8Metadata))
	s.sdk.AddTool(&sdk.Tool{
		Name: "aquifer_l8_challenge", InputSchema: challengeSchema(),
		Description: "Ask the node to prove that it holds the private key of its L8 metadata.",
		Annotations: &sdk.ToolAnnotations{DestructiveHint: new(false), OpenWorldHint: new(false)},
	}, handle(s.l8Challenge))
}

type enqueueResult struct {
	client.Receipt
	Warnings []string `json:"warnings,omitempty"`
}

// enqueue passes the arguments to the node without decoding them, so that the tool accepts what POST /jobs accepts.
func (s *server) enqueue(ctx context.Context, request *sdk.CallToolRequest) (enqueueResult, error) {
	submission := withoutBlanks(request.Params.Arguments)
	draft, err := agentrpc.ParseJob(submission)
	if err != nil {
		return enqueueResult{}, err
	}
	receipt, err := s.node.SubmitJSON(ctx, submission)
	return enqueueResult{Receipt: receipt, Warnings: draft.Warnings()}, err
}

type jobArguments struct {
	JobID string `json:"job_id"`
}

// jobView is a job as GET /jobs/{id} returns it, with the job's ID also under id.
type jobView struct {
	ID string `json:"id"`
	client.Job
}

func (s *server) job(ctx context.Context, id string) (jobView, error) {
	if id == "" {
		return jobView{}, errNoJobID
	}
	j, err := agentrpc.Get(ctx, s.node, id, maxResultBytes(ctx))
	return jobView{ID: j.JobID, Job: j}, err
}

func (s *server) get(ctx context.Context, request *sdk.CallToolRequest) (jobView, error) {
	args, err := arguments[jobArguments](request)
	if err != nil {
		return jobView{}, err
	}
	return s.job(ctx, args.JobID)
}

func (s *server) cancel(ctx context.Context, request *sdk.CallToolRequest) (agentrpc.Outcome, error) {
	args, err := arguments[jobArguments](request)
	if err != nil {
		return agentrpc.Outcome{}, err
	}
	if args.JobID == "" {
		return agentrpc.Outcome{}, errNoJobID
	}
	j, err := s.node.Cancel(ctx, args.JobID)
	return agentrpc.Outcome{JobID: j.JobID, Status: j.Status, Reason: j.Reason}, err
}

func (s *server) appendMessage(ctx context.Context, request *sdk.CallToolRequest) (client.Appended, error) {
	type appendArguments struct {
		SessionID string `json:"session_id"`
		UserID    string `json:"user_id"`
		Route     string `json:"route"`
		Host      string `json:"host"`
		MessageID string `json:"message_id"`
		Message   string `json:"message"`
	}
	args, err := arguments[appendArguments](request)
	if err != nil {
		return client.Appended{}, err
	}
	if args.Message == "" {
		return client.Appended{}, fault.New(fault.Invalid, "message is required")
	}
	to := client.SessionName{ID: args.SessionID, UserID: args.UserID, Route: args.Route, Host: args.Host}
	return s.node.Append(ctx, to, args.MessageID, protocol.RawPayload([]byte(args.Message), false))
}

func (s *server) health(ctx context.Context, request *sdk.CallToolRequest) (client.Health, error) {
	if _, err := arguments[struct{}](request); err != nil {
		return client.Health{}, err
	}
	return s.node.Health(ctx)
}

func (s *server) l8Metadata(ctx context.Context, request *sdk.CallToolRequest) (l8.Metadata, error) {
	type metadataArguments struct {
		Host string `json:"host"`
	}
	if _, err := arguments[metadataArguments](request); err != nil {
		return l8.Metadata{}, err
	}
	return s.node.L8Metadata(ctx)
}

func (s *server) l8Challenge(ctx context.Context, request *sdk.CallToolRequest) (l8.ChallengeResponse, error) {
	challenge, err := arguments[l8.Challenge](request)
	if err != nil {
		return l8.ChallengeResponse{}, err
	}
	return s.node.L8Challenge(ctx, challenge)
}
