package node

import (
	"fmt"
	"strings"
	"testing"
)

func TestFleetNameIsPartOfEachPrefix(t *testing.T) {
	changed := []string{"AQUIFER_CLUSTER_VALKEY_PREFIX=app", "AQUIFER_WS_STREAM_PREFIX=aqueduct:chat:"}
	for _, c := range []struct {
		settings []string
		want     keyPrefixes
	}{
		{nil, keyPrefixes{
			"aqueduct:", "aqueduct:idempotency:", "aqueduct:result:", "aqueduct:ws:", "aquifer:", "aqueduct:",
		}},
		{changed, keyPrefixes{
			"app", "aqueduct:idempotency:", "aqueduct:result:", "aqueduct:chat:", "aquifer:", "aqueduct:",
		}},
		{append(changed, "AQUIFER_FLEET_NAME=n\r"), keyPrefixes{
			"app:n:", "aqueduct:n:idempotency:", "aqueduct:n:result:", "aqueduct:chat:n:", "aquifer:n:", "aqueduct:n:",
		}},
	} {
		cfg, _, err := FromEnv(c.settings, "host")
		if got := cfg.keyPrefixes(); err != nil || got != c.want {
			t.Errorf("%q: got %v and %v, want %v", c.settings, got, err, c.want)
		}
	}
}

func TestInvalidFleetNameIsRejected(t *testing.T) {
	for _, name := range []string{"a:b", "{a}", "a*", "a b", "é", "ws", strings.Repeat("a", 65)} {
		_, _, err := FromEnv([]string{"AQUIFER_FLEET_NAME=" + name}, "host")
		text := fmt.Sprint(err)
		if !strings.Contains(text, "AQUIFER_FLEET_NAME must be") || !strings.Contains(text, name) {
			t.Errorf("%q: got %v", name, err)
		}
	}
}
