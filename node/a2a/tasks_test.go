package a2a_test

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	sdk "github.com/a2aproject/a2a-go/v2/a2a"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func TestCard(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		card := cardOf(t, f, startNode(f, "a"))
		if card.Name != "Aquifer" || card.Provider.Org != "Aquifer" || card.SupportedInterfaces[0].URL != "http://a.test" ||
			!card.Capabilities.Streaming || !card.Capabilities.PushNotifications || len(card.SecuritySchemes) != 0 {
			t.Errorf("the card is %+v", card)
		}
		closed := startNode(f, "b", func(c *node.Config) { c.Auth.APITokens = []string{"an-api-token-of-the-test"} })
		_, text := exchange(t, f, http.MethodGet, closed.URL()+"/.well-known/agent-card.json", "")
		if !strings.Contains(text, `"securityRequirements":[{"schemes":{"bearer":{}}}]`) || !strings.Contains(text, `"httpAuthSecurityScheme"`) {
			t.Errorf("the card of a node with tokens is %s", text)
		}
		if status, text := exchange(t, f, http.MethodPost, closed.URL(), ""); status != http.StatusUnauthorized {
			t.Errorf("a request without a token got %d %s", status, text)
		}
	})
}

// exchange sends a request without the SDK's client.
func exchange(t *testing.T, f *nodetest.Fleet, method, url, call string, version ...string) (status int, body string) {
	t.Helper()
	r, _ := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(call))
	r.Header = http.Header{"Content-Type": {"application/json"}, "A2a-Version": version}
	resp, err := f.Transport("agent.test").RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	text, _ := io.ReadAll(resp.Body)
	return resp.StatusCode, string(text)
}

func TestOtherProtocolVersionIsRejected(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		n := startNode(f, "a")
		const call = `{"jsonrpc":"2.0","id":7,"method":"GetTask","params":{"id":"x"}}`
		for version, code := range map[string]string{"": "-32001", "1.0": "-32001", "1.0.1": "-32001", "9.9": "-32009", "0.3": "-32009", "1.01": "-32009"} {
			if _, text := exchange(t, f, http.MethodPost, n.URL(), call, version); !strings.Contains(text, `"code":`+code) || !strings.Contains(text, `"id":7`) {
				t.Errorf("version %q got %s", version, text)
			}
		}
	})
}

func TestStreamFollowsTheJobAndADuplicateReplaysItsResult(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		api, hooks, n := f.Target("api.test"), f.Receiver("hooks.test"), startNode(f, "a")
		api.Reply(nodetest.Text("pong").Late(40 * time.Second))
		c := connect(t, f, n)
		const body = `{"z":9007199254740993,"a":1}`
		request := message(fields{"method": "POST", "url": api.URL("/"), "body": json.RawMessage(body), "webhook_url": hooks.URL("/")})
		for _, want := range []string{"task submitted, working, working, [200 pong], completed", "task completed [200 pong]"} {
			if got := transcript(c.SendStreamingMessage(t.Context(), request)); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
		n.WaitIdle()
		if got := api.Requests(); len(got) != 1 || string(got[0].Body) != body || len(hooks.Deliveries()) != 0 {
			t.Errorf("the target got %v, and the receiver got %v", got, hooks.Deliveries())
		}
	})
}

func TestBlockingMessageReturnsTheOutcome(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		api := f.Target("api.test")
		api.Reply(nodetest.Status(404).Body("gone").Late(time.Second), nodetest.Status(500))
		c := connect(t, f, startNode(f, "a"))
		for _, want := range []string{"task completed [404 gone]", "task failed: upstream returned 500"} {
			request := message(fields{"method": "GET", "url": api.URL("/"), "max_retries": 0})
			request.Config = nil
			if got := describe(send(t, c, request)); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
		if got := describe(send(t, c, get("ftp://api.test"))); !strings.HasPrefix(got, "task failed: url must be") {
			t.Errorf("a rejected job is the %s", got)
		}
	})
}

func TestBadMessages(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		c := connect(t, f, startNode(f, "a"))
		withData := func(data any) func(*sdk.Message) {
			return func(m *sdk.Message) { m.Parts = sdk.ContentParts{sdk.NewDataPart(data)} }
		}
		for want, edit := range map[string]func(*sdk.Message){
			"must include a data part":       func(m *sdk.Message) { m.Parts = m.Parts[:1] },
			"messageId is required":          func(m *sdk.Message) { m.ID = "" },
			"contextId must have at most":    func(m *sdk.Message) { m.ContextID = strings.Repeat("c", 129) },
			"object":                         withData([]int{1}),
			"url must be a string":           withData(fields{"url": 7}),
			`got "payload"`:                  withData(fields{"payload": "x"}),
			`equal to the tenant "ada"`:      withData(fields{"user_id": "bob"}),
			"a task belongs to one tenant":   withData(fields{"idempotency_scope": "shared"}),
			"a task takes no further messag": func(m *sdk.Message) { m.TaskID = "t" },
		} {
			request := get("http://api.test")
			edit(request.Message)
			_, err := c.SendMessage(t.Context(), request)
			if !errors.Is(err, sdk.ErrInvalidParams) && !errors.Is(err, sdk.ErrUnsupportedOperation) || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		}
	})
}

func TestTaskSurvivesACrashWithItsContext(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		api, n := f.Target("api.test"), startNode(f, "a")
		api.Reply(nodetest.Text("pong").Late(10 * time.Second))
		request := message(fields{"user_id": "ada", "method": "GET", "url": api.URL("/")})
		request.Tenant, request.Message.ContextID = "", "chat.7"
		task := send(t, connect(t, f, n), request)
		n.Kill(nodetest.ProcessDeath)
		n.Start()

		c := connect(t, f, n)
		got := transcript(c.SubscribeToTask(t.Context(), &sdk.SubscribeToTaskRequest{ID: task.ID}))
		if !strings.HasPrefix(got, "task working") || !strings.HasSuffix(got, "[200 pong], completed") {
			t.Errorf("the subscription got %s", got)
		}
		read, err := c.GetTask(t.Context(), &sdk.GetTaskRequest{ID: task.ID})
		if err != nil || read.ID != task.ID || read.ContextID != "chat.7" || describe(read) != "task completed [200 pong]" {
			t.Errorf("got %+v, %v", read, err)
		}
		if got := transcript(c.SubscribeToTask(t.Context(), &sdk.SubscribeToTaskRequest{ID: task.ID})); !strings.Contains(got, "the task has ended") {
			t.Errorf("a late subscription got %s", got)
		}
		if _, err := c.CancelTask(t.Context(), &sdk.CancelTaskRequest{ID: task.ID}); !errors.Is(err, sdk.ErrTaskNotCancelable) {
			t.Errorf("a late cancel returned %v", err)
		}
	})
}

func TestCancelAtAnyNodeEndsTheStream(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		api := f.Target("api.test")
		api.Reply(nodetest.Hang())
		cluster := func(c *node.Config) {
			c.Cluster.Enabled, c.Cluster.SelfID, c.Cluster.SelfAddr = true, c.NodeID, "http://"+c.NodeID+".test"
			c.Cluster.Members, c.Cluster.PeerSecret = []string{"a=http://a.test", "b=http://b.test"}, []string{"a secret of the two nodes"}
		}
		nodes := []*nodetest.Node{startNode(f, "a", cluster), startNode(f, "b", cluster)}
		for i := range nodes {
			here, there := connect(t, f, nodes[i]), connect(t, f, nodes[1-i])
			task := send(t, here, get(api.URL("/")))
			streamed := make(chan string)
			go func() {
				streamed <- transcript(here.SubscribeToTask(t.Context(), &sdk.SubscribeToTaskRequest{Tenant: "ada", ID: task.ID}))
			}()
			synctest.Wait() // until the subscription is open
			for range 2 {
				got, err := there.CancelTask(t.Context(), &sdk.CancelTaskRequest{Tenant: "ada", ID: task.ID})
				if err != nil || describe(got) != "task canceled: cancelled" {
					t.Errorf("cancel returned %+v, %v", got, err)
				}
			}
			if got := <-streamed; !strings.HasSuffix(got, "working, canceled: cancelled") {
				t.Errorf("the subscription got %s", got)
			}
		}
	})
}

func TestTenantSeesOnlyItsOwnTasks(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		api := f.Target("api.test")
		api.Reply(nodetest.Text("pong").Late(time.Minute))
		c, ctx := connect(t, f, startNode(f, "a")), t.Context()
		id := send(t, c, get(api.URL("/"))).ID
		for _, tenant := range []string{"bob", ""} {
			errs := make([]error, 7)
			_, errs[0] = c.GetTask(ctx, &sdk.GetTaskRequest{Tenant: tenant, ID: id})
			_, errs[1] = c.CancelTask(ctx, &sdk.CancelTaskRequest{Tenant: tenant, ID: id})
			_, errs[2] = c.CreateTaskPushConfig(ctx, &sdk.PushConfig{Tenant: tenant, TaskID: id, URL: "http://hooks.test"})
			_, errs[3] = c.GetTaskPushConfig(ctx, &sdk.GetTaskPushConfigRequest{Tenant: tenant, TaskID: id})
			_, errs[4] = c.ListTaskPushConfigs(ctx, &sdk.ListTaskPushConfigRequest{Tenant: tenant, TaskID: id})
			errs[5] = c.DeleteTaskPushConfig(ctx, &sdk.DeleteTaskPushConfigRequest{Tenant: tenant, TaskID: id})
			for _, errs[6] = range c.SubscribeToTask(ctx, &sdk.SubscribeToTaskRequest{Tenant: tenant, ID: id}) {
				break
			}
			for i, err := range errs {
				if !errors.Is(err, sdk.ErrTaskNotFound) {
					t.Errorf("call %d of tenant %q returned %v", i, tenant, err)
				}
			}
		}
		if list, err := c.ListTasks(ctx, &sdk.ListTasksRequest{Tenant: "bob"}); err != nil || list.TotalSize != 0 {
			t.Errorf("the list of another tenant is %+v, %v", list, err)
		}
		if _, err := c.ListTasks(ctx, &sdk.ListTasksRequest{}); !errors.Is(err, sdk.ErrInvalidParams) {
			t.Errorf("a list without a tenant returned %v", err)
		}
		if task, err := c.GetTask(ctx, &sdk.GetTaskRequest{Tenant: "ada", ID: id}); err != nil || describe(task) != "task working" {
			t.Errorf("the owner got %+v, %v", task, err)
		}
	})
}

func TestListPagesAndFilters(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		api, n := f.Target("api.test"), startNode(f, "a")
		api.Reply(nodetest.Text("pong"))
		c := connect(t, f, n)
		var ids []sdk.TaskID
		for range 6 {
			time.Sleep(time.Millisecond)
			ids = slices.Insert(ids, 0, send(t, c, get(api.URL("/"))).ID)
		}
		if _, err := c.CancelTask(t.Context(), &sdk.CancelTaskRequest{Tenant: "ada", ID: ids[0]}); err != nil {
			t.Fatal(err)
		}
		n.WaitIdle()
		var got []sdk.TaskID
		request := &sdk.ListTasksRequest{Tenant: "ada", Status: sdk.TaskStateCompleted, PageSize: 2, IncludeArtifacts: true}
		for more := true; more; more = request.PageToken != "" {
			page, err := c.ListTasks(t.Context(), request)
			if err != nil || page.TotalSize != 5 || len(page.Tasks) > 2 || describe(page.Tasks[0]) != "task completed [200 pong]" {
				t.Fatalf("got %+v, %v", page, err)
			}
			for _, task := range page.Tasks {
				got = append(got, task.ID)
			}
			request.PageToken = page.NextPageToken
		}
		if !slices.Equal(got, ids[1:]) {
			t.Errorf("got %v, want %v", got, ids[1:])
		}
	})
}
