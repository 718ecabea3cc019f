package a2a

import (
	"cmp"
	"context"
	"iter"

	sdk "github.com/a2aproject/a2a-go/v2/a2a"

	"github.com/aquifer-fleet/aquifer/node/adapter"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/internal/api/agentrpc"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// The page sizes of ListTasks are those of the A2A specification.
const (
	defaultPageSize = 50
	maxPageSize     = 100
	// jobPageSize is the largest page of GET /jobs.
	jobPageSize = 200
)

// GetTask implements a2asrv.RequestHandler.
func (a *agent) GetTask(ctx context.Context, request *sdk.GetTaskRequest) (*sdk.Task, error) {
	ref, j, err := findTask(ctx, a.host.Client, request.Tenant, request.ID)
	if err != nil {
		return nil, err
	}
	return newTask(ref, agentrpc.OutcomeOf(j)), nil
}

// CancelTask implements a2asrv.RequestHandler.
func (a *agent) CancelTask(ctx context.Context, request *sdk.CancelTaskRequest) (*sdk.Task, error) {
	ref, _, err := findTask(ctx, a.host.Client, request.Tenant, request.ID)
	if err != nil {
		return nil, err
	}
	if _, err := a.host.Client.Cancel(ctx, ref.jobID); err != nil {
		return nil, rpcError(err)
	}
	return newTask(ref, agentrpc.Outcome{JobID: ref.jobID, Status: job.Failed, Reason: job.ReasonCancelled}), nil
}

// SubscribeToTask implements a2asrv.RequestHandler.
func (a *agent) SubscribeToTask(ctx context.Context, request *sdk.SubscribeToTaskRequest) iter.Seq2[sdk.Event, error] {
	return func(yield func(sdk.Event, error) bool) {
		ref, j, err := findTask(ctx, a.host.Client, request.Tenant, request.ID)
		switch {
		case err != nil:
			yield(nil, err)
		case j.Status.Ended():
			yield(nil, sdk.NewError(sdk.ErrUnsupportedOperation, "the task has ended; read it with GetTask"))
		case yield(newTask(ref, agentrpc.OutcomeOf(j)), nil):
			a.stream(ctx, ref, yield)
		}
	}
}

// ListTasks implements a2asrv.RequestHandler. The protocol requires a total, so each call reads all of the tenant's jobs.
func (a *agent) ListTasks(ctx context.Context, request *sdk.ListTasksRequest) (*sdk.ListTasksResponse, error) {
	request.Tenant = cmp.Or(request.Tenant, adapter.User(ctx))
	if err := checkListRequest(request); err != nil {
		return nil, err
	}
	page := &sdk.ListTasksResponse{Tasks: []*sdk.Task{}, PageSize: cmp.Or(request.PageSize, defaultPageSize)}
	for j, err := range a.host.Client.List(ctx, client.Query{UserID: request.Tenant, PageSize: jobPageSize}) {
		if err != nil {
			return nil, rpcError(err)
		}
		if request.Status != sdk.TaskStateUnspecified && request.Status != stateOf(agentrpc.OutcomeOf(j)) {
			continue
		}
		page.TotalSize++
		switch {
		case request.PageToken != "" && j.JobID >= request.PageToken: // the list is in descending order of IDs
		case len(page.Tasks) == page.PageSize:
			page.NextPageToken = string(page.Tasks[page.PageSize-1].ID)
		default:
			task, err := a.listedTask(ctx, j, request.IncludeArtifacts)
			if err != nil {
				return nil, err
			}
			page.Tasks = append(page.Tasks, task)
		}
	}
	return page, nil
}

func checkListRequest(request *sdk.ListTasksRequest) error {
	_, tokenErr := job.ParseID(request.PageToken)
	switch {
	case request.Tenant == "":
		return invalidParams("tenant is required to list tasks")
	case request.PageSize < 0 || request.PageSize > maxPageSize:
		return invalidParams("pageSize must be between 1 and %d, got %d", maxPageSize, request.PageSize)
	case request.PageToken != "" && tokenErr != nil:
		return invalidParams("pageToken must be the nextPageToken of an earlier page, got %.64q", request.PageToken)
	case request.ContextID != "" || request.StatusTimestampAfter != nil:
		return sdk.NewError(sdk.ErrUnsupportedOperation, "tasks cannot be filtered by contextId or statusTimestampAfter")
	}
	return nil
}

// listedTask returns the task of a listed job. A listed job has no result, so an artifact takes another read.
func (a *agent) listedTask(ctx context.Context, j client.Job, withArtifacts bool) (_ *sdk.Task, err error) {
	if withArtifacts && j.Status == job.Completed {
		if j, err = a.host.Client.Peek(ctx, j.JobID); err != nil {
			return nil, rpcError(err)
		}
	}
	task := newTask(taskRef{jobID: j.JobID}, agentrpc.OutcomeOf(j))
	if !withArtifacts {
		task.Artifacts = nil
	}
	return task, nil
}
