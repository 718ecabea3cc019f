package a2a

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"strings"

	sdk "github.com/a2aproject/a2a-go/v2/a2a"

	"github.com/aquifer-fleet/aquifer/node/adapter"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/api/agentrpc"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// taskRef is the content of a task ID. The ID carries what A2A needs and a job does not store, so that no node has to
// remember a task. Without a user and a context, the task ID is the job ID.
type taskRef struct {
	jobID string
	// user is the job's user if the client has named no tenant. Later requests for the task then need no tenant either.
	user string
	// contextID is the context that the client has chosen, if any.
	contextID string
}

// TaskInfo implements sdk.TaskInfoProvider.
func (r taskRef) TaskInfo() sdk.TaskInfo {
	encode := base64.RawURLEncoding.EncodeToString
	id := strings.TrimRight(r.jobID+"."+encode([]byte(r.user))+"."+encode([]byte(r.contextID)), ".")
	return sdk.TaskInfo{TaskID: sdk.TaskID(id), ContextID: cmp.Or(r.contextID, r.jobID)}
}

func parseTaskID(id sdk.TaskID) (_ taskRef, ok bool) {
	jobID, rest, _ := strings.Cut(string(id), ".")
	encodedUser, encodedContext, _ := strings.Cut(rest, ".")
	user, userErr := base64.RawURLEncoding.DecodeString(encodedUser)
	contextID, contextErr := base64.RawURLEncoding.DecodeString(encodedContext)
	_, idErr := job.ParseID(jobID)
	return taskRef{jobID: jobID, user: string(user), contextID: string(contextID)}, cmp.Or(idErr, userErr, contextErr) == nil
}

// findTask returns the job behind a task. Another tenant's task gets the same error as a task that does not exist.
func findTask(ctx context.Context, node *client.Client, tenant string, id sdk.TaskID) (taskRef, client.Job, error) {
	ref, ok := parseTaskID(id)
	if ok {
		j, err := agentrpc.Get(ctx, node, ref.jobID, agentrpc.MaxEventBytes)
		if err != nil && !fault.Is(err, fault.NotFound) {
			return ref, client.Job{}, rpcError(err)
		}
		if err == nil && j.UserID == cmp.Or(tenant, ref.user, adapter.User(ctx)) {
			return ref, j, nil
		}
	}
	return ref, client.Job{}, sdk.NewError(sdk.ErrTaskNotFound, fmt.Sprintf("tenant %q has no task %.200q", tenant, id))
}

// stateOf maps the status of a job to the state of its task.
func stateOf(o agentrpc.Outcome) sdk.TaskState {
	switch {
	case o.Status == job.Completed:
		return sdk.TaskStateCompleted
	case o.Status == job.Failed && o.Reason == job.ReasonCancelled:
		return sdk.TaskStateCanceled
	case o.Status == job.Failed:
		return sdk.TaskStateFailed
	default:
		return sdk.TaskStateWorking
	}
}

// newTask returns the task of a job. The result of a completed job is the task's artifact, and the result of a failed job is
// the task's status message.
func newTask(ref taskRef, o agentrpc.Outcome) *sdk.Task {
	info := ref.TaskInfo()
	task := &sdk.Task{ID: info.TaskID, ContextID: info.ContextID, Status: sdk.TaskStatus{State: stateOf(o)}}
	switch o.Status {
	case job.Completed:
		task.Artifacts = []*sdk.Artifact{{ID: "response", Name: "response", Parts: sdk.ContentParts{dataPart(o)}}}
	case job.Failed:
		task.Status.Message = sdk.NewMessageForTask(sdk.MessageRoleAgent, info, dataPart(o))
		task.Status.Message.ID = o.JobID // the message is the same at every read
	default:
		if o.TargetDown != "" {
			task.Status.Message = sdk.NewMessageForTask(sdk.MessageRoleAgent, info, sdk.NewTextPart(o.TargetDown))
		}
	}
	return task
}

// rejectedTask returns a failed task for a job that the node has not accepted. The task is not stored.
func rejectedTask(contextID string, err error) *sdk.Task {
	task := &sdk.Task{ID: sdk.NewTaskID(), ContextID: cmp.Or(contextID, sdk.NewContextID())}
	problem := agentrpc.ProblemOf(err)
	task.Status = sdk.TaskStatus{
		State:   sdk.TaskStateFailed,
		Message: sdk.NewMessageForTask(sdk.MessageRoleAgent, task, sdk.NewTextPart(problem.Message), dataPart(problem)),
	}
	return task
}

// dataPart encodes v with the JSON package of the rest of the API. The SDK's encoder would escape and omit differently.
func dataPart[T agentrpc.Outcome | agentrpc.Problem](v T) *sdk.Part {
	data, _ := json.Marshal(v, json.Deterministic(true), jsontext.AllowInvalidUTF8(true)) // both types always encode
	part := sdk.NewDataPart(jsontext.Value(data))
	part.MediaType = "application/json"
	return part
}

// rpcError converts an error of the node's client to an A2A error.
func rpcError(err error) error {
	kind := sdk.ErrServerError
	switch {
	case fault.Is(err, fault.NotFound):
		kind = sdk.ErrTaskNotFound
	case fault.Is(err, fault.Invalid):
		kind = sdk.ErrInvalidParams
	case fault.Is(err, fault.Conflict):
		kind = sdk.ErrTaskNotCancelable // no other call of the adapter can conflict
	}
	return sdk.NewError(kind, agentrpc.ProblemOf(err).Message)
}

func invalidParams(format string, args ...any) error {
	return sdk.NewError(sdk.ErrInvalidParams, fmt.Sprintf(format, args...))
}
