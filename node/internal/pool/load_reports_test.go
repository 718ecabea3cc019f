package pool

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
)

func TestProviderOutsideOfAPoolIsNotAskedForItsLoad(t *testing.T) {
	for _, c := range []struct {
		url, owner string
		want       bool
	}{
		{"https://llm.test", "example", false},
		{"https://llm.test", "vllm", true},
		{"http://llm.test", "example", true},
	} {
		synctest.Test(t, func(t *testing.T) {
			asked, reports := false, 0
			r := &Registry{cfg: Config{Send: func(_ context.Context, call dispatch.Call) (dispatch.Outcome, pace.Signal) {
				asked = asked || !strings.HasPrefix(call.URL, c.url+"/v1/models")
				list := `{"data":[{"id":"m","object":"model","owned_by":"` + c.owner + `"}]}`
				return dispatch.Outcome{Status: http.StatusOK, Body: []byte(list)}, pace.Signal{}
			}}}
			r.ReportLoad(t.Context(), c.url, nil, func(modelapi.Load) time.Duration {
				reports++
				return 0
			})
			if asked != c.want || reports != 1 {
				t.Errorf("%s of %s: asked %t, with %d reports", c.url, c.owner, asked, reports)
			}
		})
	}
}
