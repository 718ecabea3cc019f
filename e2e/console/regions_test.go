package console_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// fakeRegion is a ready node of another region. It responds to a request for its region's report with nodes,
// or with 404 if nodes is nil.
func fakeRegion(t *testing.T, nodes func() string) *httptest.Server {
	t.Helper()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/ready":
			fmt.Fprint(w, `{"status":"ready"}`)
		case r.URL.Path == "/fleet/region" && nodes != nil:
			fmt.Fprint(w, nodes())
		default:
			http.NotFound(w, r)
		}
	}))
	t.Cleanup(s.Close)
	return s
}

// spillingNode returns the report of a node whose backend is down, and which sends 50 calls a second to ord.
func spillingNode(id string) string {
	now := time.Now().UnixMilli()
	return fmt.Sprintf(`{"id":%q,"state":"live","load":{"time":%d,"started_at":1,"accepted":%[3]d,"backlog":3,"websockets":7,`+
		`"routes":[{"name":"chat","backends":2,"healthy":0}],"peers":[{"region":"ord","state":"live","latency_ms":20,"sent":%[3]d}]}}`,
		id, now, now/20)
}

func TestRegionsPageDrawsFailuresAndTraffic(t *testing.T) {
	t.Parallel()
	var nodeLost atomic.Bool
	iad := fakeRegion(t, func() string {
		if nodeLost.Load() {
			return "[" + spillingNode("iad-1") + "]"
		}
		return "[" + spillingNode("iad-1") + "," + spillingNode("iad-2") + "]"
	})
	gone := fakeRegion(t, nil)
	gone.Close()
	n := startNode(t, "AQUIFER_REGION=ord", "AQUIFER_REGIONS=iad="+iad.URL+",ams="+fakeRegion(t, nil).URL+",syd="+gone.URL)
	p := openConsole(n, "")
	p.inspect("regions-failures", "#/regions",
		"No backend of /via/chat is healthy", "100 calls/s to ord", "the response had status 404", "0 of 1 node live", "Region syd is lost")
	p.waitFor(`document.querySelector('[data-key="flow iad ord"]')?.textContent === "100 calls/s"`)
	p.waitFor(`document.querySelector('svg.fleet').ariaLabel === "ams: no response, iad: backends down, ord: live, syd: down"`)

	nodeLost.Store(true)
	p.see("1 of 2 nodes live", "50 calls/s to ord")
	p.waitFor(`document.querySelectorAll('[data-key="region iad"] .node.down').length === 1`)
}

func TestRegionsPageDrawsALargeFleet(t *testing.T) {
	t.Parallel()
	spilling := fakeRegion(t, func() string { return "[" + spillingNode("ams-1") + "]" })
	regions := []string{"ams=" + spilling.URL, "ord=" + fakeRegion(t, nil).URL}
	for name := range strings.FieldsSeq("ap-southeast-2 cdg fra gru lax lhr nrt sin") {
		regions = append(regions, name+"="+fakeRegion(t, nil).URL)
	}
	p := openConsole(startNode(t, "AQUIFER_REGION=iad", "AQUIFER_REGIONS="+strings.Join(regions, ",")), "")
	p.inspect("regions-many", "#/regions", "11 regions", "50 calls/s to ord")
	p.waitFor(`document.querySelectorAll(".fleet .link").length === 10`)
}
