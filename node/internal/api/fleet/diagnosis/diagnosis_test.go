package diagnosis

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/peers/census"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/redirect"
)

// world is a survey of three regions with two nodes each, made by the last node.
type world struct{ Survey }

func newWorld() *world {
	w := &world{Survey{Now: time.UnixMilli(1e12)}}
	for id := range strings.FieldsSeq("ams-1 ams-2 iad-1 iad-2 ord-1 ord-2") {
		region := id[:3]
		sees := map[string]redirect.State{"ams": redirect.Live, "iad": redirect.Live, "ord": redirect.Live}
		delete(sees, region)
		w.Nodes = append(w.Nodes, Node{
			ID: id, ListedAs: region, Sees: sees,
			Version: "v1", Region: region, Members: []string{region + "-1", region + "-2"}, Setting: "LIST", Valkey: map[string]string{"kv:1": ""},
		})
	}
	return w
}

// edit changes the nodes whose IDs have a prefix.
func (w *world) edit(prefix string, change func(*Node)) *world {
	for i := range w.Nodes {
		if strings.HasPrefix(w.Nodes[i].ID, prefix) {
			change(&w.Nodes[i])
		}
	}
	return w
}

// see sets the state of a region for some other nodes. The empty state removes it from their lists.
func (w *world) see(prefix, region string, state redirect.State) *world {
	return w.edit(prefix, func(n *Node) {
		if n.Sees[region] = state; state == "" || n.Region == region {
			delete(n.Sees, region)
		}
	})
}

// lose makes some nodes absent.
func (w *world) lose(prefix string, ago time.Duration, a Absent) *world {
	w.edit(prefix, func(n *Node) {
		a.ID, a.Region, a.At = n.ID, n.Region, w.Now.Add(-ago).UnixMilli()
		w.Absent = append(w.Absent, a)
	})
	w.Nodes = slices.DeleteFunc(w.Nodes, func(n Node) bool { return strings.HasPrefix(n.ID, prefix) })
	return w
}

// want checks that there is one finding, which matches a pattern, or none if that is empty.
func (w *world) want(t *testing.T, pattern string) {
	t.Helper()
	w.Self = w.Nodes[len(w.Nodes)-1]
	health := Diagnose(w.Survey)
	findings := health.Faults
	for _, text := range health.Notices {
		findings = append(findings, "notice: "+text)
	}
	if got := strings.Join(findings, "\n"); !regexp.MustCompile("^" + pattern + "$").MatchString(got) {
		t.Errorf("got\n%s\nwant %s", got, pattern)
	}
}

var (
	copied   = census.Entry{Jobs: 7}
	uncopied = census.Entry{Jobs: 7, Uncopied: 7}
	left     = census.Entry{Leaving: true}
	leftJobs = census.Entry{Jobs: 7, Uncopied: 7, Leaving: true}
)

func TestAbsentNode(t *testing.T) {
	for _, c := range []struct {
		ago  time.Duration
		node Absent
		want string
	}{
		{time.Hour, Absent{Entry: uncopied}, "Node ams-2 is down.*1h0m0s ago. It held 7 jobs without a copy[^`\n]*`aquifer cluster forget ams-2`."},
		{time.Hour, Absent{Entry: copied, Copies: 6}, "Node .*6 jobs, with copies.*`aquifer cluster takeover ams-2`.*"},
		{time.Hour, Absent{Entry: copied}, "Node .*7 jobs, whose copies this node cannot find.*"},
		{time.Hour, Absent{Jobs: 7, Uncopied: 1, TakenOver: true}, "Node .*1 job without a copy.*"},
		{time.Minute, Absent{Entry: copied, TakenOver: true}, "Node .*have taken over its jobs.*"},
		{time.Hour, Absent{Entry: copied, TakenOver: true}, "notice: Node ams-2 has dropped out.*"},
		{time.Hour, Absent{Listed: true}, "Node .*no jobs.*AQUIFER_CLUSTER_MEMBERS.*"},
		{0, Absent{Listed: true, Rejection: "wrong"}, "Node ams-2 rejects.*"},
		{time.Minute, Absent{Transcripts: 1, CopiesTranscripts: true}, "Node .*sessions wait .*`aquifer cluster takeover ams-2`.*"},
		{0, Absent{Entry: left}, ""},
		{0, Absent{Entry: left, Listed: true}, "notice: Node ams-2 was stopped.*"},
		{0, Absent{Entry: leftJobs}, "Node ams-2 was stopped before .*7 jobs.*"},
	} {
		newWorld().lose("ams-2", c.ago, c.node).want(t, c.want)
	}
}

// Discovery on Fly.io drops the addresses of a lost region, or even its name.
func TestRegionWithJobsIsAFaultWhateverDiscoveryShows(t *testing.T) {
	for _, state := range []redirect.State{redirect.Down, redirect.Asleep, ""} {
		newWorld().lose("ams", time.Minute, Absent{Entry: copied, Copies: 7}).see("", "ams", state).
			want(t, "Region ams is lost.*14 jobs.*`aquifer cluster takeover --region ams`.*")
		newWorld().lose("ams", time.Minute, Absent{Entry: leftJobs}).see("", "ams", state).want(t, "Region ams was stopped before .*14 jobs.*")
	}
}

func TestLostRegionWithoutValkeyCannotBeTakenOver(t *testing.T) {
	newWorld().lose("ams", time.Minute, Absent{Jobs: 7, AtHolder: true}).see("", "ams", redirect.Down).
		want(t, "Region ams is lost[^`]*14 jobs[^`]*`aquifer cluster forget` for ams-1 and ams-2.[^`]*")
	newWorld().lose("ams", time.Minute, Absent{Leaving: true, Stopped: true, Evidence: census.Released | census.Forgotten}).
		see("", "ams", redirect.Down).want(t, "notice: Region ams was forgotten.*")
}

func TestIntendedStatesAreNoFault(t *testing.T) {
	newWorld().want(t, "")
	newWorld().see("", "syd", redirect.Asleep).want(t, "notice: Region syd is asleep.*")
	newWorld().lose("ams", 0, Absent{Entry: left}).see("", "ams", redirect.Asleep).want(t, "notice: Region ams was stopped.*")
	newWorld().lose("ams", time.Minute, Absent{Entry: copied, TakenOver: true}).see("", "ams", "").want(t, "")
	newWorld().edit("ams", func(n *Node) { n.Drained, n.NotReady = true, "drained" }).see("", "ams", redirect.Down).
		want(t, "notice: Region ams is drained.*resume ams.*")
}

func TestNetworkFaultIsNoLostRegion(t *testing.T) {
	const link = "Region ams runs, but ord-1 and ord-2 cannot reach it.*"
	newWorld().see("ord", "ams", redirect.Down).want(t, link)
	newWorld().see("ord", "ams", redirect.Down).lose("ams", 0, Absent{Entry: copied}).
		want(t, "Region ams does not respond to ord-1 and ord-2, but iad-1 and iad-2 reached it at the last check.*")
	newWorld().lose("ams", 0, Absent{}).lose("iad", 0, Absent{}).see("", "ams", redirect.Down).see("", "iad", redirect.Down).
		want(t, "Region ord reaches no other region.*")
}

func TestRegionThatIsKnownOnlyFromTheCensus(t *testing.T) {
	unlisted := func() *world { return newWorld().lose("ams", time.Second, Absent{}).see("", "ams", "") }
	unlisted().want(t, "Region ams runs, but is not listed by iad-1, iad-2, ord-1 and ord-2,.*")
	unlisted().see("", "asm", redirect.Asleep).want(t, `Region ams is misspelt as "asm" in LIST.*`)
}

func TestOneCauseGivesOneFinding(t *testing.T) {
	noValkey := func(n *Node) { n.Valkey["kv:1"], n.NotReady, n.Members = "refused", "no members", nil }
	newWorld().edit("ams", noValkey).see("", "ams", redirect.Down).want(t, "ams-1 and ams-2 cannot reach Valkey at kv:1 .refused.. Other nodes can.*")
	newWorld().edit("", noValkey).want(t, ".*No node reaches that address.*")
	newWorld().edit("ams", func(n *Node) { n.NotReady = "the disk is full" }).see("", "ams", redirect.Down).
		want(t, "ams-1 and ams-2 cannot take work: the disk is full.*")
	newWorld().edit("ams", func(n *Node) { n.Members = nil }).want(t, "A cluster is split.*")
	newWorld().edit("", func(n *Node) { n.Faultf("100%% wait.") }).want(t, "100% wait.")
	newWorld().edit("ams-2", func(n *Node) { n.Version = "v0" }).want(t, ".*versions: v0 on ams-2; v1 on .*")
}

func TestReplacedNodeIsNoFaultOnceItsJobsAreTakenOver(t *testing.T) {
	replaced := func(a Absent) *world {
		w := newWorld().lose("ams-2", time.Minute, a)
		return w.edit("ams-1", func(n *Node) { n.Census = []census.Entry{{ID: n.ID, StartedAt: w.Now.UnixMilli()}} })
	}
	replaced(Absent{Entry: copied, TakenOver: true}).want(t, "notice: Node ams-2 was replaced.*")
	replaced(Absent{Entry: copied, Copies: 7}).want(t, "Node ams-2 is down.*")
	replaced(Absent{Entry: uncopied, TakenOver: true}).want(t, "Node ams-2 is down.*")
}

func TestFullStoreIsAFault(t *testing.T) {
	newWorld().edit("ams", func(n *Node) { n.StoreFull = true }).want(t, "The store of ams-1 and ams-2 is full.*")
}

func TestNoticeHasACommandThatReachesItsNodes(t *testing.T) {
	for _, c := range []struct {
		nodes     string
		condition Condition
		want      string
	}{
		{"ord", Condition{Kind: "paused", Name: "[::2]:8"}, "resume '.::2.:8'`."},
		{"ord-1", Condition{Kind: "limited", Name: "a"}, "limit --clear a --region`."},
		{"ams-1", Condition{Kind: "failed", Name: "a"}, "--webhook failed --receiver a --fleet`."},
		{"ams", Condition{Kind: "paused", Name: "gpu", Reach: "region"}, "resume gpu` with the --server of one .*"},
		{"ord-1", Condition{Kind: "paused", Name: "localhost", Reach: "node"}, "resume localhost` with the --server of each .*"},
	} {
		newWorld().edit(c.nodes, func(n *Node) { n.Conditions = []Condition{c.condition} }).want(t, "notice: .*"+c.want)
	}
}

func TestNoticeHasTheScopeOfItsOverride(t *testing.T) {
	for _, c := range []struct {
		condition Condition
		want      string
	}{
		{Condition{Kind: "paused", Scope: fanout.Fleet}, "fleet: aquifer targets resume a --fleet"},
		{Condition{Kind: "paused"}, "region: aquifer targets resume a"},
		{Condition{Kind: "limited", Scope: fanout.Fleet}, "fleet: aquifer targets limit --clear a --fleet"},
		{Condition{Kind: "limited", Scope: fanout.Region}, "region: aquifer targets limit --clear a --region"},
		{Condition{Kind: "limited"}, "node: aquifer targets limit --clear a"},
	} {
		c.condition.Name = "a"
		w := newWorld().edit("ord-2", func(n *Node) { n.Conditions = []Condition{c.condition} })
		if got := w.diagnose(fanout.Fleet).NoticeDetails; len(got) != 1 || got[0].Scope+": "+got[0].Command != c.want {
			t.Errorf("got %+v, want %s", got, c.want)
		}
	}
}

func TestEachNoticeHasItsFields(t *testing.T) {
	w := newWorld().see("", "syd", redirect.Asleep).lose("iad-2", time.Hour, Absent{})
	w.edit("ams", func(n *Node) { n.Drained = true }).edit("iad", func(n *Node) { n.Noticef("Valkey is nearly full.") })
	w.edit("ord-1", func(n *Node) { n.Conditions = []Condition{{Kind: "paused", Name: "a", Scope: fanout.Fleet}} })
	w.edit("ord-2", func(n *Node) { n.Conditions = []Condition{{Kind: "paused", Name: "a"}} })
	health := w.diagnose(fanout.Fleet)
	var got []string
	for i, n := range health.NoticeDetails {
		if got = append(got, fmt.Sprint(n.Kind, " ", n.Subject, n.Nodes, n.Command)); n.Text != health.Notices[i] {
			t.Errorf("%+v stands for %q", n, health.Notices[i])
		}
	}
	want := []string{
		"region ams[]aquifer regions resume ams", "node iad-2[]aquifer cluster forget iad-2", "region syd[]",
		"other []", "paused a[ord-1 ord-2]aquifer targets resume a --fleet",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestNodesWithDifferentFleetNames(t *testing.T) {
	named := func() *world { return newWorld().edit("", func(n *Node) { n.FleetName = "shop" }) }
	named().want(t, "")
	named().edit("ams-2", func(n *Node) { n.FleetName = "" }).
		want(t, "The nodes differ in AQUIFER_FLEET_NAME.*: no name on ams-2; shop on ams-1, iad-1.*")
	named().edit("ams-2", func(n *Node) { n.FleetName, n.Valkey = "", nil }).want(t, "")
}
