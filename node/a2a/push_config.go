package a2a

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	sdk "github.com/a2aproject/a2a-go/v2/a2a"
	"golang.org/x/net/http/httpguts"

	"github.com/aquifer-fleet/aquifer/node/adapter"
	"github.com/aquifer-fleet/aquifer/node/internal/httpapi/agentrpc"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Push configurations are kept in memory, and these limits bound that memory.
const (
	maxPushTasks       = 10_000
	maxConfigsPerTask  = 10
	maxPushConfigBytes = 8 << 10
	// defaultConfigID names a configuration without an ID, so that a repeated request does not add a second one.
	defaultConfigID = "default"
)

// pushConfig is a stored configuration.
type pushConfig struct {
	sdk.PushConfig
	user string // set if a user token has added it
}

// notifier stores push configurations and sends their notifications. Each task with a configuration has one goroutine.
type notifier struct {
	host     adapter.Host
	stopping context.Context

	mu       sync.Mutex              // guards configs, and keeps watchers from growing once stopping has ended
	configs  map[string][]pushConfig // by job ID; an entry exists as long as the task's goroutine is waiting
	watchers sync.WaitGroup
}

func newNotifier(stopping context.Context, host adapter.Host) *notifier {
	return &notifier{host: host, stopping: stopping, configs: make(map[string][]pushConfig)}
}

// awaitWatchers waits for the goroutines of all tasks. The caller must have ended stopping.
func (n *notifier) awaitWatchers() {
	n.mu.Lock()
	if left := len(n.configs); left > 0 {
		n.host.Logger.Warn("dropping the push configurations of unfinished tasks", "tasks", left)
	}
	n.mu.Unlock()
	n.watchers.Wait()
}

// checkPushConfig rejects a configuration whose notification could not be sent or stored.
func (n *notifier) checkPushConfig(c *sdk.PushConfig) error {
	if err := n.host.CheckCallback(c.URL); err != nil {
		return invalidParams("push notification: %s", agentrpc.ProblemOf(err).Message)
	}
	auth := cmp.Or(c.Auth, &sdk.PushAuthInfo{})
	n.mu.Lock()
	full := len(n.configs) >= maxPushTasks
	n.mu.Unlock()
	switch size := len(c.ID) + len(c.URL) + len(c.Token) + len(auth.Scheme) + len(auth.Credentials); {
	case size > maxPushConfigBytes:
		return invalidParams("a push configuration must have at most %d bytes, got %d", maxPushConfigBytes, size)
	case !httpguts.ValidHeaderFieldValue(c.Token + auth.Credentials):
		return invalidParams("token and authentication.credentials must not contain control characters")
	case auth.Credentials != "" && !httpguts.ValidHeaderFieldName(auth.Scheme):
		return invalidParams("authentication.scheme must be an HTTP authentication scheme such as Bearer, got %.64q", auth.Scheme)
	case full:
		return sdk.NewError(sdk.ErrServerError, fmt.Sprintf("%d tasks already await a push notification; try again later", maxPushTasks))
	}
	return nil
}

// addPushConfig stores a checked configuration in place of one with the same ID. It returns the configuration as clients see it.
func (n *notifier) addPushConfig(ctx context.Context, ref taskRef, c sdk.PushConfig) (*sdk.PushConfig, error) {
	c.ID, c.TaskID, c.Tenant = cmp.Or(c.ID, defaultConfigID), ref.TaskInfo().TaskID, ""
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.stopping.Err() != nil {
		return nil, sdk.NewError(sdk.ErrServerError, "the node is shutting down")
	}
	configs, watched := n.configs[ref.jobID]
	if configs = without(configs, c.ID); len(configs) >= maxConfigsPerTask {
		return nil, invalidParams("a task must have at most %d push configurations", maxConfigsPerTask)
	}
	n.configs[ref.jobID] = append(configs, pushConfig{c, adapter.User(ctx)})
	if !watched {
		n.watchers.Go(func() { n.watch(ref.jobID) })
	}
	return redacted(c), nil
}

func without(configs []pushConfig, id string) []pushConfig {
	return slices.DeleteFunc(configs, func(c pushConfig) bool { return c.ID == id })
}

// redacted returns a configuration without its secrets.
func redacted(c sdk.PushConfig) *sdk.PushConfig {
	c.URL = job.RedactURL(c.URL)
	if c.Token != "" {
		c.Token = job.Redacted
	}
	if c.Auth != nil && c.Auth.Credentials != "" {
		c.Auth = &sdk.PushAuthInfo{Scheme: c.Auth.Scheme, Credentials: job.Redacted}
	}
	return &c
}

// CreateTaskPushConfig implements a2asrv.RequestHandler.
func (n *notifier) CreateTaskPushConfig(ctx context.Context, c *sdk.PushConfig) (*sdk.PushConfig, error) {
	ref, _, err := findTask(ctx, n.host.Client, c.Tenant, c.TaskID)
	if err != nil {
		return nil, err
	}
	if err := n.checkPushConfig(c); err != nil {
		return nil, err
	}
	return n.addPushConfig(ctx, ref, *c)
}

// ListTaskPushConfigs implements a2asrv.RequestHandler.
func (n *notifier) ListTaskPushConfigs(ctx context.Context, request *sdk.ListTaskPushConfigRequest) (*sdk.ListTaskPushConfigResponse, error) {
	ref, _, err := findTask(ctx, n.host.Client, request.Tenant, request.TaskID)
	if err != nil {
		return nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	list := &sdk.ListTaskPushConfigResponse{Configs: []*sdk.PushConfig{}}
	for _, c := range n.configs[ref.jobID] {
		list.Configs = append(list.Configs, redacted(c.PushConfig))
	}
	return list, nil
}

// GetTaskPushConfig implements a2asrv.RequestHandler.
func (n *notifier) GetTaskPushConfig(ctx context.Context, request *sdk.GetTaskPushConfigRequest) (*sdk.PushConfig, error) {
	list, err := n.ListTaskPushConfigs(ctx, &sdk.ListTaskPushConfigRequest{Tenant: request.Tenant, TaskID: request.TaskID})
	if err != nil {
		return nil, err
	}
	for _, c := range list.Configs {
		if c.ID == cmp.Or(request.ID, defaultConfigID) {
			return c, nil
		}
	}
	return nil, sdk.NewError(sdk.ErrTaskNotFound, fmt.Sprintf("the task has no push configuration %.64q", request.ID))
}

// DeleteTaskPushConfig implements a2asrv.RequestHandler.
func (n *notifier) DeleteTaskPushConfig(ctx context.Context, request *sdk.DeleteTaskPushConfigRequest) error {
	ref, _, err := findTask(ctx, n.host.Client, request.Tenant, request.TaskID)
	if err != nil {
		return err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if configs, ok := n.configs[ref.jobID]; ok {
		n.configs[ref.jobID] = without(configs, cmp.Or(request.ID, defaultConfigID))
	}
	return nil
}
