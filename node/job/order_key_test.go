package job_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/job"
)

func TestOrderKeyIsValidated(t *testing.T) {
	for _, c := range []struct{ field, header, key, problem string }{
		{field: `"octo/répo"`, key: "octo/répo"},
		{field: `1296269`, key: "1296269"},
		{field: `null`},
		{field: `"a"`, header: "b", key: "b"},
		{field: `[]`, problem: "order_key must be"},
		{field: `"a\n"`, problem: "order_key must be UTF-8 text without control characters"},
		{field: `"` + strings.Repeat("a", 257) + `"`, problem: "at most 256 bytes, got 257"},
		{field: `""`, header: "\xff", problem: "X-Aqueduct-Order-Key must be UTF-8"},
		{field: `"a","idempotency_scope":"shared"`, problem: "exclude each other"},
	} {
		body := fmt.Appendf(nil, `{"user_id":"u","idempotent_key":"k","method":"GET","url":"http://a.test","order_key":%s}`, c.field)
		r, err := job.Decode(body, job.Hints{OrderKey: c.header}, job.Rules{SharedScope: true})
		switch {
		case c.problem != "":
			if !strings.Contains(fmt.Sprint(err), c.problem) {
				t.Errorf("%s: got %v, want %q", c.field, err, c.problem)
			}
		case err != nil, r.OrderKey != c.key:
			t.Errorf("%s: got %+v, %v", c.field, r, err)
		}
	}
}
