package a2a_test

import (
	"encoding/json"
	"errors"
	"strconv"
	"strings"
	"testing"
	"time"

	sdk "github.com/a2aproject/a2a-go/v2/a2a"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/a2a"
	"github.com/aquifer-fleet/aquifer/node/adapter"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func pushed(t *testing.T, r nodetest.Request) string {
	t.Helper()
	var response sdk.StreamResponse
	if err := json.Unmarshal(r.Body, &response); err != nil {
		t.Fatal(err)
	}
	return describe(response.Event)
}

func TestDeletingAPushConfigHasAResult(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		api, n := f.Target("api.test"), startNode(f, "a")
		task := send(t, connect(t, f, n), get(api.URL("/")))
		for id, want := range map[sdk.TaskID]string{task.ID: `{"jsonrpc":"2.0","id":7,"result":{}}`, "unknown": `{"jsonrpc":"2.0","id":7,"error":`} {
			call := `{"jsonrpc":"2.0","id":7,"method":"DeleteTaskPushNotificationConfig","params":{"tenant":"ada","taskId":"` + string(id) + `"}}`
			if _, text := exchange(t, f, "POST", n.URL(), call); !strings.HasPrefix(text, want) {
				t.Errorf("got %s, want %s", text, want)
			}
		}
	})
}

func TestPushIsRetriedAndDoesNotReplaceTheWebhook(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		api, push, hooks := f.Target("api.test"), f.Target("push.test"), f.Receiver("hooks.test")
		api.Reply(nodetest.Text("pong").Late(time.Minute))
		push.Reply(nodetest.Status(503), nodetest.Reset(), nodetest.Status(204))
		request := message(fields{"method": "GET", "url": api.URL("/"), "webhook_url": hooks.URL("/")})
		request.Config.PushConfig = &sdk.PushConfig{URL: push.URL("/done"), Token: "t1", Auth: &sdk.PushAuthInfo{Scheme: "Bearer", Credentials: "c1"}}
		c := connect(t, f, startNode(f, "a"))
		send(t, c, request)
		send(t, c, request) // a repeated message adds no second notification
		time.Sleep(time.Hour)

		got := push.Requests()
		if len(got) != 3 || len(hooks.Deliveries()) != 1 {
			t.Fatalf("got %d notifications and %d webhooks", len(got), len(hooks.Deliveries()))
		}
		if r := got[2]; pushed(t, r) != "task completed [200 pong]" || r.Header.Get("A2A-Notification-Token") != "t1" ||
			r.Header.Get("X-A2A-Notification-Token") != "t1" || r.Header.Get("Authorization") != "Bearer c1" {
			t.Errorf("the notification is %s with %v", r.Body, r.Header)
		}
	})
}

func TestPushConfigsCanBeReadAndDeleted(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		api, push := f.Target("api.test"), f.Target("push.test")
		api.Reply(nodetest.Hang())
		c, ctx := connect(t, f, startNode(f, "a")), t.Context()
		id := send(t, c, get(api.URL("/"))).ID
		for i := range 11 {
			name := strconv.Itoa(i)
			_, err := c.CreateTaskPushConfig(ctx, &sdk.PushConfig{Tenant: "ada", TaskID: id, ID: name, URL: push.URL("/" + name), Token: "hush"})
			if (err != nil) != (i == 10) {
				t.Errorf("configuration %d: %v", i, err)
			}
		}
		for i := 1; i < 10; i++ {
			if err := c.DeleteTaskPushConfig(ctx, &sdk.DeleteTaskPushConfigRequest{Tenant: "ada", TaskID: id, ID: strconv.Itoa(i)}); err != nil {
				t.Error(err)
			}
		}
		if list, err := c.ListTaskPushConfigs(ctx, &sdk.ListTaskPushConfigRequest{Tenant: "ada", TaskID: id}); err != nil || len(list) != 1 {
			t.Errorf("the list is %v, %v", list, err)
		}
		config, err := c.GetTaskPushConfig(ctx, &sdk.GetTaskPushConfigRequest{Tenant: "ada", TaskID: id, ID: "0"})
		if err != nil || config.URL != push.URL("/0") || config.Token != "[redacted]" {
			t.Errorf("the configuration is %+v, %v", config, err)
		}
		if _, err := c.CancelTask(ctx, &sdk.CancelTaskRequest{Tenant: "ada", ID: id}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if got := push.Requests(); len(got) != 1 || got[0].Path != "/0" || pushed(t, got[0]) != "task canceled: cancelled" {
			t.Errorf("the receiver got %v", got)
		}
	})
}

// The network is simulated, so no request can reach these addresses even if the guard fails.
func TestBlockedPushURLIsRejectedWhenSet(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		api := f.Target("api.test")
		c := connect(t, f, startNode(f, "a"))
		id := send(t, c, get(api.URL("/"))).ID
		for _, url := range []string{
			"http://169.254.169.254/", "http://[::ffff:169.254.169.254]/", "http://[64:ff9b::a9fe:a9fe]/", "http://[2002:a9fe:a9fe::1]/",
			"http://2852039166/", "http://0xA9FEA9FE/", "http://0251.0376.0251.0376/", "http://metadata.google.internal/",
			"http://[fd00:ec2::254]/", "http://169.254.170.2/", "http://user:pw@push.test/", "file:///x", "",
		} {
			request := get(api.URL("/"))
			request.Config.PushConfig = &sdk.PushConfig{URL: url}
			_, sendErr := c.SendMessage(t.Context(), request)
			_, createErr := c.CreateTaskPushConfig(t.Context(), &sdk.PushConfig{Tenant: "ada", TaskID: id, URL: url})
			if !errors.Is(sendErr, sdk.ErrInvalidParams) || !errors.Is(createErr, sdk.ErrInvalidParams) {
				t.Errorf("%q: got %v and %v", url, sendErr, createErr)
			}
		}
		time.Sleep(time.Minute)
		if got := len(api.Requests()); got != 1 {
			t.Errorf("the rejected messages created %d jobs", got-1)
		}

		listed := connect(t, f, startNode(f, "b", func(c *node.Config) { c.AllowedWebhookDomains = []string{"hooks.test"} }))
		request := get(api.URL("/"))
		request.Config.PushConfig = &sdk.PushConfig{URL: "http://push.test/"}
		if _, err := listed.SendMessage(t.Context(), request); !errors.Is(err, sdk.ErrInvalidParams) {
			t.Errorf("a host outside the allowed domains: got %v", err)
		}
	})
}

func TestPushToANameWithABlockedAddressIsNotSent(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		api, n := f.Target("api.test"), startNode(f, "a")
		blocked := f.Add(nodetest.NewServer(f.Net.MachineAt("innocent.test", "169.254.169.254"), "80"))
		request := get(api.URL("/"))
		request.Config.PushConfig = &sdk.PushConfig{URL: "http://innocent.test/"}
		send(t, connect(t, f, n), request)
		time.Sleep(30 * time.Second)
		failed := 0
		for j, err := range n.Client().List(t.Context(), client.Query{UserID: job.NotificationUser}) {
			if err == nil && j.Webhook.Attempts == 1 && j.Webhook.State != job.WebhookDelivered {
				failed++
			}
		}
		if len(blocked.Requests()) != 0 || failed != 1 {
			t.Errorf("the blocked server got %d requests, and %d deliveries failed", len(blocked.Requests()), failed)
		}
	})
}

func TestPushSurvivesARestart(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		api, push, n := f.Target("api.test"), f.Target("push.test"), startNode(f, "a")
		api.Reply(nodetest.Text("pong"))
		request := message(fields{"method": "GET", "url": api.URL("/"), "delay_ms": 60_000})
		request.Config.PushConfig = &sdk.PushConfig{URL: push.URL("/done"), Token: "t1"}
		id := send(t, connect(t, f, n), request).ID
		n.Kill(nodetest.PowerCut)
		n.Start()
		query := &sdk.GetTaskPushConfigRequest{Tenant: "ada", TaskID: id}
		if config, err := connect(t, f, n).GetTaskPushConfig(t.Context(), query); err != nil || config.Token != job.Redacted {
			t.Errorf("the configuration is %+v, %v", config, err)
		}
		time.Sleep(time.Hour)
		got := push.Requests()
		if len(got) != 1 || pushed(t, got[0]) != "task completed [200 pong]" || got[0].Header.Get("A2A-Notification-Token") != "t1" {
			t.Errorf("the receiver got %v", got)
		}
	})
}

func TestPushConfigsAreSharedByAClusterAndSurviveAHandoff(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		nodes := []*nodetest.Node{f.NewNode("node-0"), f.NewNode("node-1")}
		for _, n := range nodes {
			n.Configure(func(c *node.Config) {
				c.Cluster.Enabled, c.Cluster.SelfID, c.Cluster.SelfAddr = true, n.Name, n.URL()
				c.Cluster.PeerSecret = []string{"a secret of the peers"}
				c.Cluster.Members = []string{"node-0=" + nodes[0].URL(), "node-1=" + nodes[1].URL()}
			})
			n.Adapters = func() []adapter.Adapter { return []adapter.Adapter{a2a.New(a2a.Config{})} }
			n.Start()
			time.Sleep(10 * time.Second)
		}
		push, target := f.Target("push.test"), f.Target("target.test")
		target.Reply(nodetest.Text("pong"))
		first, second := connect(t, f, nodes[0]), connect(t, f, nodes[1])
		id := send(t, first, message(fields{"method": "GET", "url": target.URL("/"), "delay_ms": 120_000})).ID
		for _, name := range []string{"kept", "deleted"} {
			config := &sdk.PushConfig{Tenant: "ada", TaskID: id, ID: name, URL: push.URL("/" + name)}
			if _, err := first.CreateTaskPushConfig(t.Context(), config); err != nil {
				t.Fatal(err)
			}
		}
		deletion := &sdk.DeleteTaskPushConfigRequest{Tenant: "ada", TaskID: id, ID: "deleted"}
		if err := second.DeleteTaskPushConfig(t.Context(), deletion); err != nil {
			t.Fatal(err)
		}
		nodes[0].Stop()
		time.Sleep(5 * time.Minute)
		got := push.Requests()
		if len(got) != 1 || got[0].Path != "/kept" || pushed(t, got[0]) != "task completed [200 pong]" {
			t.Errorf("the receiver got %v", got)
		}
	})
}
