package node

import (
	"path/filepath"
	"strings"
	"testing"
)

// Invalid cluster settings are reported by name before the node starts.
func TestClusterConfigProblems(t *testing.T) {
	const static, gossips = "AQUIFER_CLUSTER_PROVIDER=static", "AQUIFER_CLUSTER_PROVIDER=gossip"
	const withValkey = "AQUIFER_CLUSTER_PROVIDER=valkey"
	for _, tt := range []struct{ provider, setting, says string }{
		{static, "AQUIFER_CLUSTER_SELF_ADDR=10.0.0.1", `node address must begin with http:// or https://, got "10.0.0.1"`},
		{static, "AQUIFER_CLUSTER_SELF_ADDR=http://h/x", `node address must contain only a scheme, host and port, got "http://h/x"`},
		{static, "AQUIFER_CLUSTER_SELF_ADDR=http://", `node address must have a host, got "http://"`},
		{static, "AQUIFER_CLUSTER_SELF_ADDR=http://0.0.0.0:8080", `node address must have a host that other nodes can call, got "http://0.0.0.0:8080"`},
		{gossips, "AQUIFER_CLUSTER_SELF_ADDR=http://h:99999", `node address must have a port from 1 to 65535, or none, got "http://h:99999"`},
		{static, "AQUIFER_CLUSTER_SELF_ID=a b", `must be 1 to 128 visible ASCII characters without "," and "=", got "a b"`},
		{static, "AQUIFER_CLUSTER_MEMBERS=b=http://b:80,c=http://b", `member "c=http://b": the address http://b is already used by b`},
		{static, "AQUIFER_CLUSTER_MEMBERS=b", `member "b": a member must be id=http://host:port`},
		{static, "AQUIFER_CLUSTER_MEMBERS=b,c", `member "b": a member must be id=http://host:port; member "c": a member must be id=http://host:port`},
		{static, "AQUIFER_CLUSTER_MEMBERS=a=http://b:8080", `member a is this node, whose address is http://a:8080, got http://b:8080`},
		{static, "AQUIFER_CLUSTER_MEMBERS=b=http://a:8080", `member b has the address http://a:8080, which belongs to this node (a)`},
		{static, "AQUIFER_CLUSTER_MEMBERS=b=http://b,c=http://b", `member "c=http://b": the address http://b is already used by b`},
		{static, "AQUIFER_PEER_SECRET=short", `a peer secret must have at least 16 bytes, got 5`},
		{gossips, "AQUIFER_CLUSTER_JOIN=http://b:1", `address must be host or host:port, got "http://b:1"`},
		{gossips, "AQUIFER_CLUSTER_GOSSIP_BIND=7946", `gossip bind must be ip:port or :port, got "7946"`},
		{gossips, "AQUIFER_CLUSTER_GOSSIP_ADVERTISE=a:0", `gossip advertise: address must be host or host:port, got "a:0"`},
		{gossips, "AQUIFER_CLUSTER_GOSSIP_KEY=AAAA", `gossip key 1 must have 16, 24 or 32 bytes, got 3`},
		{gossips, "AQUIFER_CLUSTER_GOSSIP_KEY=?", `gossip key 1 must be in base64`},
		{static, "AQUIFER_CLUSTER_SELF_ADDR=http://*:80", `node address must have a host that other nodes can call, got "http://*:80"`},
		{static, "AQUIFER_CLUSTER_MEMBERS=b=http://224.0.0.1", `member "b=http://224.0.0.1": node address must have a host that other nodes can call, got "http://224.0.0.1"`},
		{
			gossips, "AQUIFER_CLUSTER_GOSSIP_ADVERTISE=0.0.0.0:7946",
			`gossip advertise: address must have a host that other nodes can call, got "0.0.0.0:7946"`,
		},
		{
			withValkey, "AQUIFER_CLUSTER_VALKEY_URL=valkey://h?master_set=",
			`master_set of the Valkey URL must not be empty`,
		},
		{
			withValkey, "AQUIFER_CLUSTER_VALKEY_URL=http://v",
			`the Valkey URL must begin with redis://, rediss://, valkey:// or valkeys://, got "http://v"`,
		},
	} {
		checkRejected(t, tt.says, "AQUIFER_CLUSTER_ENABLED=true", "AQUIFER_CLUSTER_SELF_ID=a", "AQUIFER_CLUSTER_SELF_ADDR=http://a:8080",
			trustsPrivate, tt.provider, tt.setting)
	}
	checkRejected(t, `must be 1 to 128 visible ASCII characters without "," and "=", got "a b"`, "AQUIFER_NODE_ID=n",
		"AQUIFER_CLUSTER_ENABLED=true", "AQUIFER_CLUSTER_SELF_ADDR=http://a:8080", trustsPrivate, "AQUIFER_CLUSTER_SELF_ID=a b")
}

func TestOversizedGossipMetadataIsRejected(t *testing.T) {
	_, _, err := FromEnv([]string{
		"AQUIFER_CLUSTER_ENABLED=true", "AQUIFER_CLUSTER_PROVIDER=gossip", "AQUIFER_CLUSTER_SELF_ADDR=http://" + strings.Repeat("a", 500),
	}, "host-1")
	if err == nil || !strings.Contains(err.Error(), "AQUIFER_CLUSTER_SELF_ADDR: a node's address, region and version must fit into 512 bytes") {
		t.Errorf("got %v", err)
	}
}

func TestRegionSettingsAreChecked(t *testing.T) {
	const onFly = "FLY_REGION=ord FLY_APP_NAME=shop "
	for environ, want := range map[string]string{
		"AQUIFER_REGION=ord AQUIFER_REGIONS=ams=http://a AQUIFER_PEER_SECRET=0123456789abcdef": "",
		onFly + "AQUIFER_FLY_REGIONS=ord,ams AQUIFER_DNS_SERVER=fdaa::3":                       "",
		onFly + "AQUIFER_REGION_PROVIDER=fly-machines FLY_API_TOKEN=t":                         "",
		"AQUIFER_REGIONS=ams=http://a":                                                         "AQUIFER_REGION must be set",
		"AQUIFER_REGION=ord AQUIFER_REGIONS=ord=http://a":                                      "a region other than",
		"AQUIFER_REGION=ord AQUIFER_REGIONS=ams=a:80":                                          "region ams: node address",
		"AQUIFER_REGION=ord AQUIFER_REGIONS=ams=http://a AQUIFER_PEER_SECRET=short":            "AQUIFER_PEER_SECRET",
		"AQUIFER_REGION=ord AQUIFER_FLY_REGIONS=ams":                                           "FLY_APP_NAME must be set",
		onFly + "AQUIFER_FLY_REGIONS=ord;ams":                                                  `got "ord;ams"`,
		onFly + "AQUIFER_FLY_REGIONS=ams AQUIFER_REGIONS=ams=http://a":                         "AQUIFER_REGION_PROVIDER must be set",
		onFly + "AQUIFER_FLY_REGIONS=ams AQUIFER_DNS_SERVER=udp://a":                           "AQUIFER_DNS_SERVER",
		onFly + "AQUIFER_REGION_PROVIDER=fly":                                                  "one of static, fly-dns, fly-machines",
		onFly + "AQUIFER_REGION_PROVIDER=fly-machines":                                         "FLY_API_TOKEN must be set",
	} {
		_, warnings, err := FromEnv(append(strings.Fields(environ), trustsPrivate), "host")
		if want == "" && (err != nil || len(warnings) > 0) || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: got %v, %v; want %q", environ, err, warnings, want)
		}
	}
}

// The shared idempotency store needs a Valkey URL.
func TestRemoteConfigProblems(t *testing.T) {
	const keys, results = "AQUIFER_REMOTE_IDEMPOTENCY_ENABLED=true", "AQUIFER_REMOTE_RESULT_ENABLED=true"
	for _, tt := range []struct {
		environ []string
		says    string
	}{
		{[]string{keys}, `must be false as long as AQUIFER_VALKEY_URL is not set, got "true"`},
		{[]string{results}, `must be false as long as AQUIFER_VALKEY_URL is not set, got "true"`},
		{
			[]string{"AQUIFER_DRAIN_ENABLED=true", "AQUIFER_DRAIN_SINK=valkey"},
			`must be webhook as long as AQUIFER_VALKEY_URL is not set, got "valkey"`,
		},
		{
			[]string{keys, "AQUIFER_VALKEY_URL=http://user:secret@valkey.example"},
			`the Valkey URL must begin with redis://, rediss://, valkey:// or valkeys://, got "http://[redacted]@valkey.example"`,
		},
		{
			[]string{keys, "AQUIFER_VALKEY_URL=valkey://user:s%zecret@valkey.example"},
			"the Valkey URL cannot be read; percent-encode the special characters of a password, such as / as %2F",
		},
		{[]string{"AQUIFER_REMOTE_IDEMPOTENCY_TIMEOUT_MS=0"}, `must be a whole number, 1 to 10000, got "0"`},
		{[]string{"AQUIFER_REMOTE_IDEMPOTENCY_TTL_SECONDS=0"}, `must be a whole number, 1 to 31536000, got "0"`},
		{[]string{"AQUIFER_REMOTE_RESULT_MAX_BYTES=-1"}, `must be a whole number, 0 to 16777216, got "-1"`},
	} {
		checkRejected(t, tt.says, tt.environ...)
	}
	mustConfig(t, "AQUIFER_VALKEY_URL=valkey://valkey.example") // for others alone
}

// An invalid Valkey setting is reported once before the start, whichever features use Valkey.
func TestValkeyConfigProblems(t *testing.T) {
	absent := filepath.Join(t.TempDir(), "ca.pem")
	const overTLS, plain = "AQUIFER_VALKEY_URL=valkeys://h:1", "AQUIFER_VALKEY_URL=valkey://h:1"
	ca := "AQUIFER_VALKEY_CA_FILE=" + absent
	member := []string{
		"AQUIFER_CLUSTER_ENABLED=true", "AQUIFER_CLUSTER_PROVIDER=valkey", "AQUIFER_CLUSTER_SELF_ADDR=http://a:8080",
	}
	remembers := []string{"AQUIFER_REMOTE_RESULT_ENABLED=true"}
	for _, tt := range []struct {
		uses []string
		set  []string
		says string
	}{
		{member, []string{overTLS, ca}, "AQUIFER_VALKEY_CA_FILE: CA file of Valkey: open " + absent + ": no such file or directory"},
		{remembers, []string{overTLS, ca}, "AQUIFER_VALKEY_CA_FILE: CA file of Valkey: open " + absent + ": no such file or directory"},
		{append(remembers, member...), []string{plain, ca}, "AQUIFER_VALKEY_CA_FILE: a CA file needs a Valkey URL that begins with rediss:// or valkeys://"},
		{
			append(remembers, member...), []string{plain, "AQUIFER_CLUSTER_VALKEY_URL=valkeys://h:2", ca},
			"AQUIFER_VALKEY_CA_FILE: CA file of Valkey: open " + absent + ": no such file or directory",
		},
		{member, []string{plain, "AQUIFER_VALKEY_HASHTAG={a}"}, `AQUIFER_VALKEY_HASHTAG: the hash tag of Valkey keys must not contain { or }, got "{a}"`},
		{remembers, []string{"AQUIFER_VALKEY_URL=valkey://h?master_set="}, "AQUIFER_VALKEY_URL: master_set of the Valkey URL must not be empty"},
	} {
		_, _, err := FromEnv(append(append(tt.set, tt.uses...), trustsPrivate), "host-1")
		if err == nil || err.Error() != "the configuration is not valid:\n  "+tt.says {
			t.Errorf("%v: got %v, want %s", tt.set, err, tt.says)
		}
	}
	mustConfig(t, overTLS, ca, "AQUIFER_WS_ENABLED=false") // of a Valkey that nobody asks
}

func TestUnusableValkeySettingsDoNotStopTheStart(t *testing.T) {
	for _, environ := range [][]string{
		{"AQUIFER_VALKEY_URL=h:6379"}, {"AQUIFER_VALKEY_URL=valkey://h", "AQUIFER_VALKEY_CA_FILE=ca.pem"},
	} {
		c, warnings, err := FromEnv(environ, "host")
		if err != nil || c.transcriptsInValkey() || len(warnings) != 1 || !strings.Contains(warnings[0].Text, "kept on disk") {
			t.Errorf("%q: got %v, %v", environ, warnings, err)
		}
	}
}

func TestValkeyTimeoutIsFixedOnceItIsSetEvenToItsDefault(t *testing.T) {
	for _, line := range []string{"AQUIFER_CLUSTER_VALKEY_TIMEOUT_MS=50", "AQUIFER_REMOTE_IDEMPOTENCY_TIMEOUT_MS=25"} {
		name, _, _ := strings.Cut(line, "=")
		for want, environ := range map[string][]string{"\n" + name + "=auto": nil, "\n" + line: {line}} {
			c, _, _ := FromEnv(environ, "host")
			var text strings.Builder
			if err := c.Print(&text); err != nil || !strings.Contains(text.String(), want) {
				t.Errorf("with %v, the configuration lacks %q: %v", environ, want, err)
			}
		}
	}
}
