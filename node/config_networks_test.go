package node

import (
	"net/netip"
	"strings"
	"testing"
)

const trustsPrivate = "AQUIFER_TRUSTED_NETWORKS=private"

func TestTrustedNetworksAdmit(t *testing.T) {
	for list, want := range map[string]string{
		"":                             "127.0.0.1 ::1",
		"loopback":                     "127.0.0.1 ::1",
		"Private":                      "127.0.0.1 ::1 10.1.2.3 172.17.0.1 192.168.1.9 fdaa::3",
		"100.64.0.0/10, 10.1.2.3":      "127.0.0.1 ::1 10.1.2.3 100.64.0.1",
		"192.168.1.7/24,2001:db8::/32": "127.0.0.1 ::1 192.168.1.9 2001:db8::1",
	} {
		var got []string
		networks := mustConfig(t, "AQUIFER_TRUSTED_NETWORKS="+list).Auth.networks()
		for addr := range strings.FieldsSeq("127.0.0.1 ::1 10.1.2.3 172.17.0.1 192.168.1.9 fdaa::3 100.64.0.1 169.254.0.1 8.8.8.8 2001:db8::1") {
			if networks.Admit(netip.MustParseAddr(addr)) {
				got = append(got, addr)
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%q admits %v, want %s", list, got, want)
		}
	}
}

func TestNodeThatOthersMustReachNeedsTokensOrNetworks(t *testing.T) {
	const (
		local  = "AQUIFER_CLUSTER_ENABLED=true AQUIFER_CLUSTER_SELF_ADDR=http://127.0.0.1:8080 "
		remote = "AQUIFER_CLUSTER_ENABLED=true AQUIFER_CLUSTER_SELF_ADDR=http://10.0.0.1:8080 "
		gossip = "AQUIFER_CLUSTER_PROVIDER=gossip "
		tokens = "AQUIFER_API_TOKENS=0123456789abcdef AQUIFER_PEER_SECRET=0123456789abcdef "
		key    = "AQUIFER_CLUSTER_GOSSIP_KEY=MDEyMzQ1Njc4OWFiY2RlZg== "
		list   = "AQUIFER_TRUSTED_NETWORKS=private "
		noKey  = "AQUIFER_CLUSTER_GOSSIP_KEY: required"
	)
	for _, c := range []struct{ environ, want string }{
		{"AQUIFER_TRUSTED_NETWORKS=private,lan", `AQUIFER_TRUSTED_NETWORKS must be a list of CIDRs, addresses and the words private and loopback, got "lan"`},
		{"AQUIFER_TRUSTED_NETWORKS=10.0.0.0/33", `got "10.0.0.0/33"`},
		{local + "AQUIFER_CLUSTER_MEMBERS=b=http://localhost:8081,c=http://[::1]:8082", ""},
		{local + "AQUIFER_CLUSTER_MEMBERS=b=http://node-b:8080", "because AQUIFER_CLUSTER_MEMBERS"},
		{remote, "because AQUIFER_CLUSTER_SELF_ADDR"},
		{remote + list, ""},
		{remote + tokens, ""},
		{local + gossip + "AQUIFER_CLUSTER_JOIN=localhost,127.0.0.2:7946,::1", ""},
		{local + gossip + key + "AQUIFER_CLUSTER_JOIN=seed:7946", "because gossip"},
		{local + gossip + tokens + "AQUIFER_CLUSTER_GOSSIP_ADVERTISE=10.0.0.1", noKey},
		{remote + gossip + tokens, noKey},
		{remote + gossip + tokens + key, ""},
		{remote + gossip + tokens + list, ""},
		{"AQUIFER_REGION=a AQUIFER_REGIONS=b=http://127.0.0.1:8081", ""},
		{"AQUIFER_REGION=a AQUIFER_REGIONS=b=http://127.0.0.1:8081,c=https://c.example.com", "because AQUIFER_REGIONS"},
		{"FLY_REGION=a FLY_APP_NAME=app AQUIFER_FLY_REGIONS=a,b", "because the region provider fly-dns"},
		{"AQUIFER_REGISTRY_URL=http://localhost:9000/register", ""},
		{"AQUIFER_REGISTRY_URL=http://canalis:8080/register", "because AQUIFER_REGISTRY_URL"},
		{list + "AQUIFER_REGISTRY_URL=http://canalis:8080/register", ""},
	} {
		_, _, err := FromEnv(strings.Fields(c.environ), "host-1")
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", c.environ, err, c.want)
		}
	}
}
