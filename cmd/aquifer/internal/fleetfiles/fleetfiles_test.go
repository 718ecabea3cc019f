package fleetfiles

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// folder is a folder of aquifer init.
type folder struct {
	*testing.T
	dir string
}

func newFolder(t *testing.T, hosts ...string) folder {
	f := folder{t, t.TempDir()}
	f.init(hosts...)
	return f
}

// init adds hosts, and returns the notes.
func (f folder) init(hosts ...string) string {
	f.Helper()
	fleet, err := Plan(f.dir, hosts, "")
	if err == nil {
		err = fleet.Write()
	}
	if err != nil {
		f.Fatal(err)
	}
	return strings.Join(fleet.Notes, "\n")
}

func (f folder) read(name string) string {
	f.Helper()
	text, err := os.ReadFile(filepath.Join(f.dir, name))
	if err != nil {
		f.Fatal(err)
	}
	return string(text)
}

func (f folder) write(name, text string) {
	f.Helper()
	if err := os.WriteFile(filepath.Join(f.dir, name), []byte(text), 0o600); err != nil {
		f.Fatal(err)
	}
}

func (f folder) set(file, name, value string) {
	n := Node{env: f.read(file)}
	n.set(name, value)
	f.write(file, n.env)
}

func TestAddedNodeKeepsAnEditOrNamesIt(t *testing.T) {
	const seeds = "10.0.0.1:7946,10.0.0.2:7946"
	for _, c := range []struct {
		host, name, edit, want string
		noted                  bool
	}{
		{"10.0.0.2", storeVar, "/mnt/aquifer.db", "/mnt/aquifer.db", false},
		{"10.0.0.2", storeVar, "/mnt/ord-1/ord-10.db", "/mnt/ord-2/ord-10.db", false},
		{"10.0.0.1:9000", storeVar, "/mnt/aquifer.db", "/mnt/ord-2/aquifer.db", false},
		{"10.0.0.2:9000", listenVar, "0.0.0.0:8080", "0.0.0.0:9000", false},
		{"10.0.0.2", listenVar, "10.0.0.1:80", "10.0.0.2:80", false},
		{"10.0.0.1:9000", listenVar, ":80", "10.0.0.1:9000", true},
		{"10.0.0.2", listenVar, "192.168.0.1:8080", "10.0.0.2:8080", true},
		{"10.0.0.2", bindVar, ":7000", ":7000", false},
		{"10.0.0.2", joinVar, "nodes.internal", seeds + ",nodes.internal", false},
		{"10.0.0.2", advertiseVar, "10.9.0.1", "", true},
		{"10.0.0.2", nodeIDVar, "first", "ord-2", true},
		{"10.0.0.2", "AQUIFER_TLS_KEY_FILE", "tls/ord-1.key", "tls/ord-1.key", true},
	} {
		f := newFolder(t, "ord=10.0.0.1")
		f.set("ord-1.env", c.name, c.edit)
		notes := f.init("ord=" + c.host)
		got := get(f.read("ord-2.env"), c.name)
		if got != c.want || strings.Contains(notes, c.name) != c.noted || (notes != "") != c.noted {
			t.Errorf("%s=%s became %q at %s, want %q; the notes are %q", c.name, c.edit, got, c.host, c.want, notes)
		}
	}
}

func TestAddedNodeJoinsAtAnEditedPort(t *testing.T) {
	f := newFolder(t, "ord=10.0.0.1")
	f.set("ord-1.env", bindVar, ":7000")
	f.init("ord=10.0.0.2")
	if got, want := get(f.read("ord-2.env"), joinVar), "10.0.0.1:7000,10.0.0.2:7000"; got != want {
		t.Errorf("the seeds are %q, want %q", got, want)
	}
}

func TestNotesNameEditsOutsideTheCopiedFile(t *testing.T) {
	f := newFolder(t, "ord=web1,web2", "ams=web9")
	if notes := f.init("ord=web3", "iad=web8"); notes != "" {
		t.Errorf("a fleet without edits has the notes %q", notes)
	}
	f.set("ord-2.env", "AQUIFER_LOG", "json")
	f.write("haproxy-ord.cfg", strings.Replace(f.read("haproxy-ord.cfg"), "web1:8080\n", "web1:8080 weight 5\n", 1))
	notes := f.init("ord=web4")
	if !strings.Contains(notes, "AQUIFER_LOG of ord-2") || !strings.Contains(notes, "haproxy-ord.cfg") {
		t.Errorf("the notes are %q", notes)
	}
	if got := strings.Count(f.read("haproxy-ord.cfg"), "\n  server ord-"); got != 16 {
		t.Errorf("the front door has %d servers, want two for each of four nodes in both backends", got)
	}
}

func TestOnlyANewFleetGetsAName(t *testing.T) {
	const variable = "AQUIFER_FLEET_NAME"
	f, other := newFolder(t, "ord=10.0.0.1", "ams=10.1.0.1"), newFolder(t, "ord=10.0.0.1")
	f.init("ord=10.0.0.2", "iad=10.2.0.1")
	name := get(f.read("ord-1.env"), variable)
	if !regexp.MustCompile(`^[a-z0-9]{12}$`).MatchString(name) || name == get(other.read("ord-1.env"), variable) {
		t.Errorf("the name %q is invalid, or that of another fleet", name)
	}
	for _, file := range []string{"ams-1.env", "ord-2.env", "iad-1.env"} {
		if got := get(f.read(file), variable); got != name {
			t.Errorf("%s has the name %q, want %q", file, got, name)
		}
	}
	other.write("ord-1.env", regexp.MustCompile(variable+".*\n").ReplaceAllString(other.read("ord-1.env"), ""))
	other.init("ord=10.0.0.2", "ams=10.1.0.1")
	if strings.Contains(other.read("ord-1.env")+other.read("ord-2.env")+other.read("ams-1.env"), variable) {
		t.Error("an existing fleet has got a name")
	}
}

func TestUnitOutlastsTheLongestShutdown(t *testing.T) {
	f := newFolder(t, "ord=10.0.0.1,10.0.0.2")
	f.set("ord-2.env", "AQUIFER_SHUTDOWN_TIMEOUT_SECONDS", "600")
	f.set(UnitFile, "User", "mine")
	f.init()
	if unit := f.read(UnitFile); get(unit, "TimeoutStopSec") != "615" || get(unit, "User") != "mine" {
		t.Errorf("the unit is:\n%s", unit)
	}
}
