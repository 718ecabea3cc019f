package console_test

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestCancellationIsStoredForAnUnreachableMemberAndWithdrawn(t *testing.T) {
	t.Parallel()
	abort := func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }
	down := httptest.NewServer(http.HandlerFunc(abort))
	t.Cleanup(down.Close)
	n := startNode(t, "AQUIFER_PEER_SECRET=a secret of all the nodes", "AQUIFER_CLUSTER_ENABLED=true",
		"AQUIFER_CLUSTER_SELF_ID=node-a", "AQUIFER_CLUSTER_SELF_ADDR=SELF",
		"AQUIFER_CLUSTER_MEMBERS=node-a=SELF,node-b="+down.URL)
	p := openConsole(n, "#/jobs?user_id=ada")
	p.act("Cancel jobs", "This affects 0 jobs", "Not counted: node-b", "that match will also be cancelled")
	p.confirm("The change is stored", "they may still run")
	p.press("dialog button")
	p.inspect("operations", "#/cluster", "Stored operations", "Cancel jobs", "user_id=ada", "node-b")
	p.press(`#view button[data-key^="withdraw "]`)
	p.confirm("Withdrawn, but not confirmed by node-b")
	n.expect("GET", "/operations", `"operations":[]`)
}
