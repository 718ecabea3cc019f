package console

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/internal/api/openapi"
)

// control names the file that sends an operation's request, and the code in it that does so.
type control struct{ file, code string }

// controls has the operations that an operator can start in the console.
var controls = map[string]control{
	"adoptHeldJobs":     {"views/fleet-actions.js", `"cluster/held/adopt"`},
	"dropHeldJobs":      {"views/fleet-actions.js", `"cluster/held/drop"`},
	"takeOver":          {"views/fleet-actions.js", "`cluster/takeover/"},
	"forgetNode":        {"views/fleet-actions.js", "`cluster/forget/"},
	"drainRegion":       {"views/fleet-actions.js", `path("drain")`},
	"resumeRegion":      {"views/fleet-actions.js", `path("resume")`},
	"takeOverRegion":    {"views/fleet-actions.js", `path("takeover")`},
	"reloadFleet":       {"views/fleet-actions.js", `"fleet/reload"`},
	"withdrawOperation": {"views/operations.js", "remove(`operations/"},

	"cancelJob":         {"views/job.js", "post(`${path}/cancel`)"},
	"redriveJob":        {"views/job.js", "post(`${path}/redrive"},
	"deleteJob":         {"views/job.js", "remove(path)"},
	"cancelJobs":        {"views/job-actions.js", `path: "jobs/cancel"`},
	"redriveFailedJobs": {"views/job-actions.js", `path: "jobs/redrive"`},
	"deleteJobs":        {"views/job-actions.js", `send: removePage, path: "jobs"`},
	"cancelGroup":       {"views/group.js", "${path(group)}/cancel"},
	"redeliverWebhook":  {"views/webhook-actions.js", "/webhook/redrive"},
	"cancelWebhook":     {"views/webhook-actions.js", "/webhook/cancel"},
	"redeliverWebhooks": {"views/webhook-actions.js", `path: "webhooks/redrive"`},
	"cancelBatch":       {"views/batches.js", "post(`batches/${id}/cancel`)"},
	"deleteBatch":       {"views/batches.js", "remove(`batches/"},
	"deleteFile":        {"views/batches.js", "remove(`files/"},

	"pauseTarget":     {"views/targets.js", `paused ? "pause"`},
	"resumeTarget":    {"views/targets.js", `: "resume"`},
	"setTargetLimits": {"views/targets.js", `put(path(host, "limits")`},
	"removeMember":    {"views/pools.js", "remove(`pools/"},

	"deleteUser":                {"views/user-delete.js", "removeUser(id"},
	"deleteWebSocketTranscript": {"views/transcript.js", "remove(`websocket/transcript"},
}

const (
	ofAClient  = "It is an application's request, which the console only shows."
	ofAMachine = "Only a program sends it."
)

// withoutControl has the reason for each other operation that is no GET or HEAD.
var withoutControl = map[string]string{
	"submitJob": ofAClient, "submitBatch": ofAClient, "proxyRequest": ofAClient, "appendWebSocketMessage": ofAClient,
	"postVia": ofAClient, "putVia": ofAClient, "patchVia": ofAClient, "deleteVia": ofAClient,
	"callMCP": ofAMachine, "callA2A": ofAMachine, "answerL8Challenge": ofAMachine,
	"registerMember":          "A member must repeat it as its heartbeat, so one that an operator had added would expire.",
	"deleteWebSocketSessions": "The deletion of a user includes it, and each transcript has its own control.",
	"waitForJobs":             "It changes nothing.",
	"reload":                  "The console reloads all nodes, because nodes with different files are a fault.",
}

// changingOperations returns the IDs of the API's operations that may change something.
func changingOperations(t *testing.T) (ids []string) {
	var document struct {
		Paths map[string]map[string]jsontext.Value `json:"paths"`
	}
	text, err := openapi.Document()
	if err == nil {
		err = json.Unmarshal(text, &document)
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, item := range document.Paths {
		for method, value := range item {
			if !slices.Contains([]string{"post", "put", "patch", "delete"}, method) {
				continue
			}
			var operation struct {
				ID string `json:"operationId"`
			}
			if err := json.Unmarshal(value, &operation); err != nil {
				t.Fatal(err)
			}
			ids = append(ids, operation.ID)
		}
	}
	return ids
}

func TestEveryChangingOperationHasAControlOrAReason(t *testing.T) {
	operations := changingOperations(t)
	for _, id := range operations {
		c, hasControl := controls[id]
		if hasReason := withoutControl[id] != ""; hasControl == hasReason {
			t.Errorf("%s needs either a control in the console, or a reason in withoutControl", id)
		} else if source, _ := files.ReadFile("static/" + c.file); !strings.Contains(string(source), c.code) {
			t.Errorf("the control of %s is gone: %s lacks %s", id, c.file, c.code)
		}
	}
	for _, id := range slices.AppendSeq(slices.Collect(maps.Keys(controls)), maps.Keys(withoutControl)) {
		if !slices.Contains(operations, id) {
			t.Errorf("the API has no operation %s that changes something", id)
		}
	}
}
