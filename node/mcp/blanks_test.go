package mcp_test

import (
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func TestBlankArgumentsCountAsAbsent(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		api, a := f.Target("api.test"), connect(t, f, startNode(f, "a"))
		for name, value := range map[string]string{"body": "ping", "body_base64": "cGluZw=="} {
			blanks := args{
				"method": "POST", "pool_id": "", "headers": args{}, "body": "", "body_base64": "", "webhook_url": "", "webhook_max_retries": 0,
				"max_retries": 0, "timeout_ms": 0, "execute_before": 0, "execute_after": 0, "delay_ms": 0, "cost": 0, "idempotency_scope": "",
			}
			blanks[name] = value
			r := a.call("aquifer_wait_job", args{"job_id": a.enqueue(name, api.URL("/"), blanks), "timeout_seconds": 0})
			if got := api.Requests(); r.Status != "completed" || string(got[len(got)-1].Body) != "ping" {
				t.Errorf("%s: got %+v, and the target got %v", name, r, got)
			}
		}
	})
}

func TestUnknownResourceHasTheCodeOfItsProtocolVersion(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		const uri = "aquifer://jobs/" + unknownJob
		out := pipe(t, f.Node("a").Client(), initialize, `{"jsonrpc":"2.0","id":1,"method":"resources/read","params":{"uri":"`+uri+`"}}`)
		if got := strings.Join(out, "\n"); !strings.Contains(got, `"code":-32002`) || !strings.Contains(got, `"data":{"uri":"`+uri) {
			t.Errorf("got %s", got)
		}
	})
}
