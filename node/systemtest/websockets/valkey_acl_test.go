package websockets_test

import (
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestDocumentedACLServesEveryFeature(t *testing.T) { useEveryFeature(t, "") }

// Valkey checks the keys and channels of each command against the ACL, also inside a script.
func TestNamedFleetStaysUnderItsName(t *testing.T) { useEveryFeature(t, "shop") }

// useEveryFeature runs two nodes under the manual's ACL, which it narrows to the fleet's name if there is one.
func useEveryFeature(t *testing.T, name string) {
	page, err := os.ReadFile("../../../docs/operate/replication.md")
	if err != nil {
		t.Fatal(err)
	}
	v := fixture.NewWSValkey(t)
	rules := regexp.MustCompile("~aquifer:[^`]*").FindString(string(page))
	under, fleet := ":", "AQUIFER_FLEET_NAME="+name
	if name != "" {
		under += name + ":"
	}
	rules = strings.ReplaceAll(rules, ":*", under+"*")
	v.Valkey.Do(strings.Fields("ACL SETUSER aquifer on >PASSWORD " + rules)...)
	url := "AQUIFER_VALKEY_URL=redis://aquifer:PASSWORD@" + v.Valkey.Addr
	keys := "AQUIFER_REPLICATION_KEYS=" + strings.Repeat("k", 32)
	a, stop := v.Node(url, "AQUIFER_REPLICATION=valkey", keys, "AQUIFER_REMOTE_IDEMPOTENCY_ENABLED=true", "AQUIFER_REMOTE_RESULT_ENABLED=true",
		"AQUIFER_CLUSTER_ENABLED=true", "AQUIFER_CLUSTER_PROVIDER=valkey", "AQUIFER_CLUSTER_SELF_ADDR=http://127.0.0.1:1",
		"AQUIFER_PEER_SECRET=a secret of this fleet", "AQUIFER_NODE_ID=a", fleet)
	valkeytest.Until(t, func() error {
		body := fmt.Sprintf(`{"user_id":"ada","idempotent_key":"k","order_key":"o","method":"GET","url":"%s/health"}`, a)
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, a+"/jobs", strings.NewReader(body))
		req.Header.Set("X-Aqueduct-Durability", "replicated")
		req.Close = true
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		results, _ := v.Valkey.Do("KEYS", "aqueduct"+under+"result:*").ToArray()
		if resp.StatusCode != http.StatusOK || len(results) == 0 {
			return fmt.Errorf("status %d, and %d results", resp.StatusCode, len(results))
		}
		return nil
	})
	b, _ := v.Node(url, keys, fleet)
	client, backend := v.Open(a, "session_id=s")
	backend.Event("e1")
	client.Expect("event e1")
	v.Dial(b, "session_id=s").Expect("replaying", "event e1", "replay_complete")
	v.Accept().Event("e2")
	client.Expect("event e2")
	valkeytest.Until(t, func() error {
		if n, _ := v.Valkey.Do("ZCARD", "aqueduct"+under+"roster").AsInt64(); n != 2 {
			return fmt.Errorf("%d nodes in the roster", n)
		}
		return nil
	})
	stop()
	if denied, _ := v.Valkey.Do("ACL", "LOG").ToArray(); len(denied) > 0 {
		t.Errorf("Valkey has denied %s", denied[0].String())
	}
}
