package a2a

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	sdk "github.com/a2aproject/a2a-go/v2/a2a"
	"golang.org/x/net/http/httpguts"

	"github.com/aquifer-fleet/aquifer/internal/caller"
	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/adapter"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/api/agentrpc"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// maxPushConfigs bounds the tasks that a node polls.
	maxPushConfigs     = 10_000
	maxConfigsPerTask  = 10
	maxPushConfigBytes = 8 << 10
	// defaultConfigID names a configuration without an ID, so that a repeated request does not add a second one.
	defaultConfigID = "default"
)

// notifier stores each push configuration as a notification in the node's outbox, and sends it when its task ends.
type notifier struct {
	host    adapter.Host
	added   chan struct{} // holds a token after a configuration was stored
	waiting atomic.Int64  // the configurations on this node
}

// keyOf returns the idempotency key of a notification, which describes its configuration without the secrets. A nonce
// lets a configuration replace an equal one.
func keyOf(ref taskRef, c *sdk.PushConfig) string {
	text, _ := json.Marshal(c) // it has only strings
	return ref.jobID + " " + rand.Text() + " " + string(text)
}

// configOf returns the configuration in the result of keyOf.
func configOf(key string) (c *sdk.PushConfig, ok bool) {
	parts := strings.SplitN(key, " ", 3)
	c = new(sdk.PushConfig)
	return c, json.Unmarshal([]byte(parts[len(parts)-1]), c) == nil
}

// checkPushConfig rejects a configuration whose notification could not be sent or stored.
func (n *notifier) checkPushConfig(c *sdk.PushConfig) error {
	if err := n.host.CheckCallback(c.URL); err != nil {
		return invalidParams("push notification: %s", agentrpc.ProblemOf(err).Message)
	}
	login := cmp.Or(c.Auth, &sdk.PushAuthInfo{})
	switch size := len(c.ID) + len(c.URL) + len(c.Token) + len(login.Scheme) + len(login.Credentials); {
	case size > maxPushConfigBytes:
		return invalidParams("a push configuration must have at most %d bytes, got %d", maxPushConfigBytes, size)
	case !httpguts.ValidHeaderFieldValue(c.Token + login.Credentials):
		return invalidParams("token and authentication.credentials must not contain control characters")
	case login.Credentials != "" && !httpguts.ValidHeaderFieldName(login.Scheme):
		return invalidParams("authentication.scheme must be an HTTP authentication scheme such as Bearer, got %.64q", login.Scheme)
	case n.waiting.Load() >= maxPushConfigs:
		return sdk.NewError(sdk.ErrServerError,
			fmt.Sprintf("%d push notifications already await their tasks; try again later", maxPushConfigs))
	}
	return nil
}

// storedConfig is a configuration without its secrets, and the ID of its notification.
type storedConfig struct {
	*sdk.PushConfig
	notification string
}

// configsOf returns the configurations of a task on all members, from oldest to newest.
func (n *notifier) configsOf(ctx context.Context, ref taskRef) (configs []storedConfig, _ error) {
	q := client.Query{
		UserID: job.NotificationUser, KeyPrefix: ref.jobID, Status: job.Queued, Scope: client.ScopeRegion,
	}
	for j, err := range n.host.Client.List(caller.WithUser(ctx, ""), q) {
		if err != nil {
			return nil, rpcError(err)
		}
		if c, ok := configOf(j.IdempotentKey); ok {
			configs = append(configs, storedConfig{c, j.JobID})
		}
	}
	slices.Reverse(configs)
	return configs, nil
}

// remove cancels those of the configurations that have an ID.
func (n *notifier) remove(ctx context.Context, configs []storedConfig, id string) error {
	for _, c := range configs {
		if c.ID != id {
			continue
		}
		_, err := n.host.Client.Cancel(caller.WithUser(ctx, ""), c.notification)
		if err != nil && !fault.Is(err, fault.Conflict) { // a conflict means that it was sent meanwhile
			return rpcError(err)
		}
	}
	return nil
}

// addPushConfig stores a checked configuration in place of one with the same ID. It returns the configuration as
// clients see it. A new task has no configurations, which saves their search.
func (n *notifier) addPushConfig(ctx context.Context, ref taskRef, c sdk.PushConfig, newTask bool) (*sdk.PushConfig, error) {
	c.ID = cmp.Or(c.ID, defaultConfigID)
	c.TaskID = ref.TaskInfo().TaskID
	c.Tenant = ""
	var configs []storedConfig
	if !newTask {
		var err error
		if configs, err = n.configsOf(ctx, ref); err != nil {
			return nil, err
		}
	}
	replaces := slices.ContainsFunc(configs, func(old storedConfig) bool { return old.ID == c.ID })
	if !replaces && len(configs) >= maxConfigsPerTask {
		return nil, invalidParams("a task must have at most %d push configurations", maxConfigsPerTask)
	}
	shown := redacted(c)
	if err := n.host.Outbox.Add(ctx, keyOf(ref, shown), c.URL, headersOf(c)); err != nil {
		return nil, rpcError(err)
	}
	n.waiting.Add(1)
	chans.Notify(n.added)
	return shown, n.remove(ctx, configs, c.ID)
}

// headersOf returns the headers of a configuration's notification, sorted by name.
func headersOf(c sdk.PushConfig) (headers []job.Header) {
	add := func(name, value string) { headers = append(headers, job.Header{Name: name, Value: value}) }
	if c.Token != "" {
		add("A2A-Notification-Token", c.Token)
	}
	if c.Auth != nil && c.Auth.Credentials != "" {
		add("Authorization", c.Auth.Scheme+" "+c.Auth.Credentials)
	}
	if c.Token != "" {
		add("X-A2A-Notification-Token", c.Token) // the name in the SDK for Python
	}
	return headers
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
	return n.addPushConfig(ctx, ref, *c, false)
}

// ListTaskPushConfigs implements a2asrv.RequestHandler.
func (n *notifier) ListTaskPushConfigs(ctx context.Context, request *sdk.ListTaskPushConfigRequest) (*sdk.ListTaskPushConfigResponse, error) {
	ref, _, err := findTask(ctx, n.host.Client, request.Tenant, request.TaskID)
	if err != nil {
		return nil, err
	}
	configs, err := n.configsOf(ctx, ref)
	list := &sdk.ListTaskPushConfigResponse{Configs: []*sdk.PushConfig{}}
	for _, c := range configs {
		list.Configs = append(list.Configs, c.PushConfig)
	}
	return list, err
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
	configs, err := n.configsOf(ctx, ref)
	if err != nil {
		return err
	}
	return n.remove(ctx, configs, cmp.Or(request.ID, defaultConfigID))
}
