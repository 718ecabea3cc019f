package a2a

import (
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"iter"

	sdk "github.com/a2aproject/a2a-go/v2/a2a"

	"github.com/aquifer-fleet/aquifer/node/events"
	"github.com/aquifer-fleet/aquifer/node/internal/api/agentrpc"
)

// maxContextIDBytes keeps task IDs short.
const maxContextIDBytes = 128

// SendMessage implements a2asrv.RequestHandler.
func (a *agent) SendMessage(ctx context.Context, request *sdk.SendMessageRequest) (sdk.SendMessageResult, error) {
	ref, task, err := a.submit(ctx, request)
	if err != nil {
		return nil, err
	}
	if task.Status.State.Terminal() || request.Config != nil && request.Config.ReturnImmediately {
		return task, nil
	}
	outcome, err := a.await(ctx, ref, agentrpc.WaitUnlessDown, func(any) {})
	if err != nil {
		return nil, err
	}
	return newTask(ref, outcome), nil
}

// SendStreamingMessage implements a2asrv.RequestHandler.
func (a *agent) SendStreamingMessage(ctx context.Context, request *sdk.SendMessageRequest) iter.Seq2[sdk.Event, error] {
	return func(yield func(sdk.Event, error) bool) {
		ref, task, err := a.submit(ctx, request)
		switch {
		case err != nil:
			yield(nil, err)
		case task.Status.State.Terminal():
			yield(task, nil)
		default:
			task.Status.State = sdk.TaskStateSubmitted
			if yield(task, nil) && yield(sdk.NewStatusUpdateEvent(ref, sdk.TaskStateWorking, nil), nil) {
				a.stream(ctx, ref, yield)
			}
		}
	}
}

// submit creates the job of a message and returns its task. The task is in a terminal state if the node has rejected the
// job, or if the message repeats a job that has finished.
func (a *agent) submit(ctx context.Context, request *sdk.SendMessageRequest) (taskRef, *sdk.Task, error) {
	if err := checkMessage(request.Message); err != nil {
		return taskRef{}, nil, err
	}
	body, _ := ctx.Value(bodyKey{}).([]byte)
	submission, user, err := submissionOf(body, request.Tenant, request.Message.ID)
	if err != nil {
		return taskRef{}, nil, err
	}
	var push *sdk.PushConfig
	if request.Config != nil && request.Config.PushConfig != nil {
		push = request.Config.PushConfig
		if err := a.checkPushConfig(push); err != nil {
			return taskRef{}, nil, err
		}
	}
	receipt, err := a.host.Client.SubmitJSON(ctx, submission)
	if err != nil {
		return taskRef{}, rejectedTask(request.Message.ContextID, err), nil
	}
	ref := taskRef{jobID: receipt.JobID, contextID: request.Message.ContextID}
	if request.Tenant == "" {
		ref.user = user
	}
	if push != nil {
		if _, err := a.addPushConfig(ctx, ref, *push, !receipt.Duplicate); err != nil {
			return ref, nil, err
		}
	}
	if !receipt.Status.Ended() {
		return ref, newTask(ref, agentrpc.Outcome{Status: receipt.Status}), nil
	}
	j, err := agentrpc.Get(ctx, a.host.Client, ref.jobID, agentrpc.MaxEventBytes)
	if err != nil {
		return ref, nil, rpcError(err)
	}
	return ref, newTask(ref, agentrpc.OutcomeOf(j)), nil
}

func checkMessage(m *sdk.Message) error {
	switch {
	case m == nil:
		return invalidParams("message is required")
	case m.ID == "":
		return invalidParams("message.messageId is required")
	case len(m.ContextID) > maxContextIDBytes:
		return invalidParams("message.contextId must have at most %d bytes, got %d", maxContextIDBytes, len(m.ContextID))
	case m.TaskID != "":
		return sdk.NewError(sdk.ErrUnsupportedOperation, "a task takes no further messages; omit message.taskId to start a new task")
	}
	return nil
}

// submissionOf returns the job in the first data part of a JSON-RPC request, and the job's user. The tenant and the message
// ID stand in for a missing user_id and idempotent_key.
//
// submissionOf reads the request's own bytes, because the SDK decodes numbers as float64 and would round large integers.
func submissionOf(request []byte, tenant, messageID string) (submission []byte, user string, err error) {
	data, err := firstDataPart(request)
	if err != nil {
		return nil, "", err
	}
	draft, err := agentrpc.ParseJob(data)
	if err != nil {
		return nil, "", rpcError(err)
	}
	if user = draft.UserID(); tenant != "" && user != "" && user != tenant {
		return nil, "", invalidParams("user_id must be absent or equal to the tenant %q, got %q", tenant, user)
	}
	var fields map[string]jsontext.Value
	if err := json.Unmarshal(data, &fields); err != nil {
		return nil, "", invalidParams("the data part must be a JSON object")
	}
	var scope string
	if json.Unmarshal(fields["idempotency_scope"], &scope) == nil && scope == "shared" {
		return nil, "", invalidParams(`idempotency_scope must be "user", because a task belongs to one tenant`)
	}
	for name, fallback := range map[string]string{"user_id": tenant, "idempotent_key": messageID} {
		if v := string(fields[name]); v == "" || v == "null" || v == `""` {
			fields[name], _ = jsontext.AppendQuote(nil, fallback) // decoded JSON is valid UTF-8
		}
	}
	submission, err = json.Marshal(fields)
	return submission, user, err
}

func firstDataPart(request []byte) (jsontext.Value, error) {
	var envelope struct {
		Params struct {
			Message struct {
				Parts []struct {
					Data jsontext.Value `json:"data"`
				} `json:"parts"`
			} `json:"message"`
		} `json:"params"`
	}
	if err := json.Unmarshal(request, &envelope); err != nil {
		return nil, invalidParams("the request must be valid UTF-8 JSON without repeated names")
	}
	for _, part := range envelope.Params.Message.Parts {
		if len(part.Data) > 0 && part.Data.Kind() != 'n' {
			return part.Data, nil
		}
	}
	return nil, invalidParams(`message.parts must include a data part with a job, such as {"method": "GET", "url": "https://api.example.com/ping"}`)
}

// stream yields the updates of a task until the task ends.
func (a *agent) stream(ctx context.Context, ref taskRef, yield func(sdk.Event, error) bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	open := true
	working := func(message *sdk.Message) {
		if open = open && yield(sdk.NewStatusUpdateEvent(ref, sdk.TaskStateWorking, message), nil); !open {
			cancel()
		}
	}
	progress := func(data any) {
		if _, ok := data.(events.DispatchingData); ok {
			working(nil)
		}
	}
	outcome, err := a.await(ctx, ref, agentrpc.WaitUnlessDown, progress)
	if err == nil && !outcome.Status.Ended() {
		working(newTask(ref, outcome).Status.Message)
		outcome, err = a.await(ctx, ref, agentrpc.Wait, func(any) {}) // a further update would erase the message
	}
	if !open {
		return
	}
	if err != nil {
		yield(nil, err)
		return
	}
	task := newTask(ref, outcome)
	for _, artifact := range task.Artifacts {
		if !yield(&sdk.TaskArtifactUpdateEvent{TaskID: task.ID, ContextID: task.ContextID, Artifact: artifact, LastChunk: true}, nil) {
			return
		}
	}
	yield(sdk.NewStatusUpdateEvent(ref, task.Status.State, task.Status.Message), nil)
}

// await waits for the outcome of a task. The error is an A2A error.
func (a *agent) await(ctx context.Context, ref taskRef, wait agentrpc.Waiter, progress func(data any)) (agentrpc.Outcome, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(a.stopping, cancel)()
	outcome, err := wait(ctx, a.host.Client, ref.jobID, agentrpc.MaxEventBytes, progress)
	switch {
	case err == nil:
		return outcome, nil
	case a.stopping.Err() != nil:
		return outcome, sdk.NewError(sdk.ErrServerError, "the node is shutting down; task "+string(ref.TaskInfo().TaskID)+" is stored and will continue")
	default:
		return outcome, rpcError(err)
	}
}
