// Package health_test checks GET /fleet/health with whole nodes.
package health_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

const siteFile = `routes: {site: {listen: ":8088", anonymous: true, backends: [{url: "http://{region}.app.test"}]}}`

type fleet struct {
	*nodetest.Fleet
	t     *testing.T
	nodes map[string]*nodetest.Node
}

// run starts the named nodes, with a gossip cluster in each region. settings adds a variable to some nodes.
func run(t *testing.T, names string, settings map[string]string, play func(f *fleet)) {
	file := writeFile(t, siteFile)
	nodetest.Run(t, func(t *testing.T, world *nodetest.Fleet) {
		f := &fleet{Fleet: world, t: t, nodes: make(map[string]*nodetest.Node)}
		for backend := range strings.FieldsSeq("ams.app ord.app iad.app odr.app ams.www ord.www") {
			f.Target(backend + ".test")
		}
		var regions []string
		seeds := make(map[string][]string)
		for name := range strings.FieldsSeq(names) {
			n := f.NewNode(name)
			f.nodes[name], n.KeepsWork = n, true
			regions = append(regions, name[:3]+"="+n.URL())
			seeds[name[:3]] = append(seeds[name[:3]], n.Machine.Addr().String()+":7946")
		}
		for name := range strings.FieldsSeq(names) {
			n := f.nodes[name]
			environ := []string{
				"DB_PATH=/data/aquifer.db", "CONFIG_PATH=" + file, "AQUIFER_LISTEN=:80", "AQUIFER_NODE_ID=" + name,
				"AQUIFER_TRUSTED_NETWORKS=0.0.0.0/0",
				"AQUIFER_PEBBLE_CACHE_MB=8", "AQUIFER_MEMORY_LIMIT_MB=0", "AQUIFER_PEER_SECRET=the secret of this fleet",
				"AQUIFER_REGION=" + name[:3], "AQUIFER_REGIONS=" + strings.Join(regions, ","),
			}
			if join := seeds[name[:3]]; len(join) > 1 {
				environ = append(environ, "AQUIFER_CLUSTER_ENABLED=true", "AQUIFER_CLUSTER_PROVIDER=gossip", "AQUIFER_CLUSTER_SELF_ADDR="+n.URL(),
					"AQUIFER_CLUSTER_JOIN="+strings.Join(join, ","), "AQUIFER_CLUSTER_GOSSIP_ADVERTISE="+n.Machine.Addr().String()+":7946")
			}
			if key, _, ok := strings.Cut(settings[name], "="); ok {
				environ = append(slices.DeleteFunc(environ, func(s string) bool { return strings.HasPrefix(s, key+"=") }), settings[name])
			}
			cfg, _, err := node.FromEnv(environ, name)
			if err != nil {
				t.Fatal(err)
			}
			n.Configure(func(c *node.Config) { *c = cfg })
			n.Start()
		}
		time.Sleep(15 * time.Second)
		play(f)
	})
}

func writeFile(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "aquifer.yml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// submit gives a node some jobs with a delay.
func (f *fleet) submit(name string, count int, delay time.Duration) {
	client := http.Client{Transport: f.Transport("client.test")}
	for i := range count {
		body := fmt.Sprintf(`{"user_id":"u%d","idempotent_key":"k","method":"GET","url":"http://api.test","execute_after":%d}`,
			i, time.Now().Add(delay).UnixMilli())
		resp, err := client.Post(f.nodes[name].URL()+"/jobs", "application/json", strings.NewReader(body))
		if err != nil || resp.StatusCode != http.StatusCreated {
			f.t.Fatal(resp, err)
		}
		resp.Body.Close()
	}
	time.Sleep(3 * time.Second)
}

// want checks that each of some nodes reports one finding that matches a pattern, or none if that is empty.
func (f *fleet) want(names, pattern string) {
	f.t.Helper()
	for name := range strings.FieldsSeq(names) {
		began := time.Now()
		health, err := f.nodes[name].Client().FleetHealth(f.t.Context())
		if took := time.Since(began); err != nil || took > 4*time.Second {
			f.t.Fatalf("%s took %v: %v", name, took, err)
		}
		findings := health.Faults
		for _, text := range health.Notices {
			findings = append(findings, "notice: "+text)
		}
		if got := strings.Join(findings, "\n"); !regexp.MustCompile("^" + pattern + "$").MatchString(got) {
			f.t.Errorf("%s reports\n%s\nwant %s", name, got, pattern)
		}
	}
}

func (f *fleet) wantLostRegions(name string, want float64) {
	f.t.Helper()
	if got := f.nodes[name].Gauge("aquifer_regions_lost"); got != want {
		f.t.Errorf("aquifer_regions_lost is %v, want %v", got, want)
	}
}

func TestPlannedStopsAreNoFault(t *testing.T) {
	run(t, "ams-1 ord-1 ord-2", nil, func(f *fleet) {
		f.submit("ord-1", 8, time.Hour)
		f.want("ams-1 ord-1", "")
		f.nodes["ord-2"].Stop()
		f.want("ams-1 ord-1", "")
		f.nodes["ams-1"].Stop()
		time.Sleep(35 * time.Second)
		f.want("ord-1", "notice: Region ams was stopped, and left no jobs.")
		f.wantLostRegions("ord-1", 0)
	})
}

func TestFrozenMemberIsNamedWithItsJobs(t *testing.T) {
	run(t, "ams-1 ord-1 ord-2", nil, func(f *fleet) {
		f.submit("ord-1", 8, time.Hour)
		stats, _ := f.nodes["ord-2"].Client().Stats(f.t.Context())
		fault := fmt.Sprintf("Node ord-2 is down.* It held %d jobs?, with copies.*takeover ord-2`[^`]*", stats.Delayed)
		f.nodes["ord-2"].Freeze()
		f.want("ord-1 ams-1", fault)
		f.nodes["ord-2"].Thaw()
		time.Sleep(30 * time.Second)
		f.want("ord-1 ams-1", "")
	})
}

func TestLostRegionIsRememberedThroughARestart(t *testing.T) {
	run(t, "ams-1 ord-1", nil, func(f *fleet) {
		f.Target("ams.app.test").Answer(func(r nodetest.Request) nodetest.Reply {
			if r.Path == "/slow" {
				return nodetest.Text("a page, which is no job").Late(30 * time.Second)
			}
			return nodetest.Text("ok")
		})
		time.Sleep(10 * time.Second)
		go func() {
			if resp, err := (&http.Client{Transport: f.Transport("browser.test")}).Get("http://ams-1.test:8088/slow"); err == nil {
				resp.Body.Close()
			}
		}()
		f.submit("ams-1", 5, time.Hour)
		f.Net.Cut(f.nodes["ams-1"].Machine, f.nodes["ord-1"].Machine)
		time.Sleep(45 * time.Second)
		f.nodes["ord-1"].Stop()
		f.nodes["ord-1"].Start()
		time.Sleep(5 * time.Second)
		f.want("ord-1", "Region ams is lost.* It held 5 jobs without a copy.*\nnotice: Node ord-1 has reached no other.*")
		f.wantLostRegions("ord-1", 1)
	})
}

func TestNodeThatCannotConnectIsNamed(t *testing.T) {
	run(t, "ams-1 ord-1 ord-2", nil, func(f *fleet) {
		f.Target("api.test")
		f.Net.Cut(f.nodes["ord-2"].Machine, f.Net.Machine("api.test"))
		f.submit("ord-1", 8, 0)
		time.Sleep(5 * time.Second)
		f.want("ord-1", "ord-2 cannot connect to api.test:80, although .*")
	})
}

func TestRegionThatNoOtherListsIsNamed(t *testing.T) {
	const list = "AQUIFER_REGIONS=ord=http://ord-1.test,iad=http://iad-1.test"
	run(t, "ams-1 iad-1 ord-1", map[string]string{"iad-1": list, "ord-1": list}, func(f *fleet) {
		f.want("ams-1 ord-1", "Region ams runs, but is not listed by iad-1 and ord-1,.*")
	})
}

func TestWrongSettingGivesOneFinding(t *testing.T) {
	const all = "ams-1 ord-1 ord-2"
	otherFile := "CONFIG_PATH=" + writeFile(t, strings.Replace(siteFile, "app", "www", 1))
	for name, c := range map[string]struct{ node, setting, askers, want string }{
		"own name":      {"ord-2", "AQUIFER_REGION=odr", all, `A region's name is misspelt: AQUIFER_REGION is "odr" on ord-2, .*"ord".*`},
		"listed name":   {"ord-2", "AQUIFER_REGIONS=asm=http://ams-1.test", all, `Region ams is misspelt as "asm" in AQUIFER_REGIONS on ord-2.*`},
		"member's file": {"ord-2", otherFile, all, "The files of ord-2 differ from those of ord-1.*"},
		"region's file": {"ams-1", otherFile, "ord-1", "notice: The routes or limits of ams differ from those of ord.*"},
		"secret":        {"ams-1", "AQUIFER_PEER_SECRET=the secret of another fleet", "ord-1", "Region ams rejects .*AQUIFER_PEER_SECRET.*"},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, all, map[string]string{c.node: c.setting}, func(f *fleet) { f.want(c.askers, c.want) })
		})
	}
}
