package settings_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node"
)

// A setting without effect causes a warning that gives the reason.
func TestUnusedSettingsWarn(t *testing.T) {
	const noCluster = "it has no effect unless AQUIFER_CLUSTER_ENABLED is true"
	member := []string{"AQUIFER_CLUSTER_ENABLED=true", "AQUIFER_CLUSTER_SELF_ADDR=http://a:8080", "AQUIFER_CLUSTER_SELF_ID=a"}
	gossips := append(slices.Clone(member), "AQUIFER_CLUSTER_PROVIDER=gossip")
	valkeys := append(slices.Clone(member), "AQUIFER_CLUSTER_PROVIDER=valkey", "AQUIFER_VALKEY_URL=valkey://h")
	for _, tt := range []struct {
		environ []string
		want    []node.Warning
	}{
		{[]string{"AQUIFER_CLUSTER_MEMBERS=zzz", "AQUIFER_CLUSTER_ENABLED=no"}, []node.Warning{{Name: "AQUIFER_CLUSTER_MEMBERS", Text: noCluster}}},
		{
			[]string{"AQUIFER_CLUSTER_PROVIDER=gossip", "AQUIFER_CLUSTER_JOIN=b", "AQUIFER_PEER_SECRET=0123456789abcdef"},
			[]node.Warning{{Name: "AQUIFER_CLUSTER_JOIN", Text: noCluster}, {Name: "AQUIFER_CLUSTER_PROVIDER", Text: noCluster}, {Name: "AQUIFER_PEER_SECRET", Text: noCluster}},
		},
		{[]string{"AQUIFER_CLUSTER_SELF_ID=a", "AQUIFER_NODE_ID=b"}, []node.Warning{{Name: "AQUIFER_CLUSTER_SELF_ID", Text: noCluster}}},
		{[]string{"AQUIFER_CLUSTER_SELF_ID=a"}, nil},                                   // it names the node
		{[]string{"AQUIFER_CLUSTER_MEMBERS=", "AQUIFER_CLUSTER_PROVIDER=static"}, nil}, // as if they were not set
		{
			append(slices.Clone(member), "AQUIFER_CLUSTER_JOIN=b", "AQUIFER_CLUSTER_GOSSIP_BIND=:1", "AQUIFER_CLUSTER_MAX_ACTIVE_USERS=7", "AQUIFER_CLUSTER_HEARTBEAT_SECONDS=1"),
			[]node.Warning{
				{Name: "AQUIFER_CLUSTER_GOSSIP_BIND", Text: "it has no effect unless AQUIFER_CLUSTER_PROVIDER is gossip"},
				{Name: "AQUIFER_CLUSTER_HEARTBEAT_SECONDS", Text: "it has no effect unless AQUIFER_CLUSTER_PROVIDER is valkey"},
				{Name: "AQUIFER_CLUSTER_JOIN", Text: "it has no effect unless AQUIFER_CLUSTER_PROVIDER is gossip"},
				{Name: "AQUIFER_CLUSTER_MAX_ACTIVE_USERS", Text: "it has no effect unless AQUIFER_CLUSTER_PROVIDER is gossip or valkey"},
			},
		},
		{
			append(slices.Clone(gossips), "AQUIFER_CLUSTER_MEMBERS=b=http://b", "AQUIFER_CLUSTER_JOIN=b", "AQUIFER_CLUSTER_MAX_ACTIVE_USERS=7"),
			[]node.Warning{{Name: "AQUIFER_CLUSTER_MEMBERS", Text: "it has no effect unless AQUIFER_CLUSTER_PROVIDER is static"}},
		},
		{append(slices.Clone(valkeys), "AQUIFER_CLUSTER_VALKEY_URL=valkey://i", "AQUIFER_CLUSTER_MAX_ACTIVE_USERS=7"), nil},
		{
			append(slices.Clone(gossips), "AQUIFER_CLUSTER_VALKEY_URL=valkey://i"),
			[]node.Warning{{Name: "AQUIFER_CLUSTER_VALKEY_URL", Text: "it has no effect unless AQUIFER_CLUSTER_PROVIDER is valkey"}},
		},
	} {
		_, got, err := node.FromEnv(append(tt.environ, trustsPrivate), "host-1")
		if err != nil || !slices.Equal(got, tt.want) {
			t.Errorf("%v: got %v, %v, want %v", tt.environ, got, err, tt.want)
		}
	}
}

// No such warning is given while the setting that decides the effect is invalid.
func TestUnusedSettingsDoNotWarnInABadConfiguration(t *testing.T) {
	for _, bad := range []string{"AQUIFER_CLUSTER_ENABLED=maybe", "AQUIFER_CLUSTER_PROVIDER=dns"} {
		_, got, err := node.FromEnv([]string{"AQUIFER_CLUSTER_ENABLED=true", bad, "AQUIFER_CLUSTER_SELF_ADDR=http://a", "AQUIFER_CLUSTER_JOIN=b"}, "host-1")
		if err == nil || len(got) != 0 {
			t.Errorf("%s: got %v, %v", bad, got, err)
		}
	}
}

// The output of Print loads without warnings, with and without a cluster.
func TestPrintedSettingsLoadWithoutWarnings(t *testing.T) {
	for _, environ := range [][]string{
		{"AQUIFER_VALKEY_URL=valkey://h", "AQUIFER_NODE_ID=n"},
		{"AQUIFER_VALKEY_URL=valkey://h", "AQUIFER_CLUSTER_ENABLED=true", "AQUIFER_CLUSTER_SELF_ADDR=http://a:8080"},
	} {
		c := mustConfig(t, append(environ, trustsPrivate)...)
		var out bytes.Buffer
		if err := c.Print(&out); err != nil {
			t.Fatal(err)
		}
		mustConfig(t, strings.Split(strings.TrimSpace(out.String()), "\n")...)
	}
}
