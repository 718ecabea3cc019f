package backends_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func TestReloadChecksChangedBackends(t *testing.T) {
	const good, wrong, regions = `url: "http://app.test"`, `url: "http://app.test:81"`, `{regions: all, spill_after: 1s}`
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		app, late, spare := f.Target("app.test"), f.Target("late.test"), f.Target("spare.test")
		broken := f.Target("broken.test")
		broken.Reply(nodetest.Status(500))
		f.Target("busy.test").Reply(nodetest.Hang())
		f.Net.Publish("all.test", broken.Machine, app.Machine)
		late.Stop()
		file := newFile(t, siteFile(good))
		admin := startRegion(t, f, "ord", file).Client()
		time.AfterFunc(time.Second, late.Start)
		for _, c := range []struct{ name, from, to, refusal string }{
			{"a backend that is starting", good, `url: "http://late.test"`, ""},
			{"a wrong port", good, wrong, "http://app.test:81: "},
			{"a wrong name", good, `url: "dns+http://ap.test"`, "ap.test"},
			{"a wrong scheme", good, `url: "https://app.test"`, "https://app.test"},
			{"a failing health page", good, `url: "http://broken.test", health_path: /up`, "status 500"},
			{"a silent backend", good, `url: "http://busy.test"`, "no response"},
			{"a busy route", `url: "http://busy.test"`, wrong, "refused"},
			{"only the dead backend stays", `backends: [{` + good + `}, {` + wrong + `}]`, wrong, "refused"},
			{"only other regions would work", good, `backends: [{` + wrong + `}, ` + regions + `]`, "refused"},
			{"one address works", good, `url: "dns+http://all.test", health_path: /up`, ""},
			{"a route that is down", wrong, `url: "http://app.test:82"`, ""},
			{"a new route", good, good + `}, other: {` + wrong, ""},
			{"a hosted provider", good, `url: "https://api.openai.com"`, ""},
			{"a standby", good, `backends: [{url: "http://late.test"}, {url: "http://spare.test", spill_after: 1s}]`, ""},
		} {
			write(t, file, siteFile(c.from))
			if _, err := admin.ForceReload(t.Context()); err != nil {
				t.Fatal(c.name, err)
			}
			write(t, file, siteFile(c.to))
			if _, err := admin.Reload(t.Context()); (err == nil) != (c.refusal == "") || !strings.Contains(fmt.Sprint(err), c.refusal) {
				t.Errorf("%s: got %v, want %q", c.name, err, c.refusal)
			}
		}
		if len(spare.Requests()) > 0 {
			t.Error("the check woke a standby")
		}
	})
}

func TestWrongFileKeepsEveryRegionOpenAndRevokesTokens(t *testing.T) {
	const kept, revoked = "a-token-that-is-kept", "a-token-that-is-revoked"
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		f.Target("app.test")
		file, tokens := newFile(t, siteFile(`url: "http://app.test"`)), newFile(t, kept+"\n"+revoked)
		regions := []string{"ord", "iad", "ams"}
		for _, name := range regions {
			startRegion(t, f, name, file, "AQUIFER_ADMIN_TOKENS_FILE="+tokens)
		}
		time.Sleep(5 * time.Second)
		transport := f.Transport("client.test")
		post := func(url, token string) (int, string) {
			return send(transport, "POST", url, http.Header{"Authorization": {"Bearer " + token}})
		}
		write(t, file, strings.Replace(siteFile(`url: "http://app.test:81"`), "site", "renamed", 1))
		write(t, tokens, kept)
		if _, body := post("http://ord.test/fleet/reload", kept); strings.Count(body, "no working backend") != len(regions) {
			t.Errorf("not every region refused: %s", body)
		}
		for _, name := range regions {
			if status, body := post("http://"+name+".test:8088/", ""); status != 200 {
				t.Errorf("the site in %s: %d %s", name, status, body)
			}
			if status, _ := post("http://"+name+".test/reload", revoked); status != 401 {
				t.Errorf("the revoked token in %s: %d", name, status)
			}
		}
		for _, path := range []string{"/reload", "/fleet/reload"} {
			if status, body := post("http://ord.test"+path+"?force=yes", kept); status != 400 || !strings.Contains(body, "force must be true or false") {
				t.Errorf("%s?force=yes: %d %s", path, status, body)
			}
		}
		if _, body := post("http://ord.test/fleet/reload?force=true", kept); strings.Count(body, `"config"`) != len(regions) {
			t.Errorf("not every region applied a forced reload: %s", body)
		}
	})
}

func TestSIGHUPAppliesAFileOnceItsCheckPasses(t *testing.T) {
	for event, want := range map[string]string{"the new one starts": "new", "the old one stops": "new", "a rollback": "old", "an edit": "old"} {
		nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
			old, next := f.Target("old.test"), f.Target("new.test")
			next.Stop()
			file := newFile(t, siteFile(`url: "http://old.test"`))
			n := startRegion(t, f, "ord", file)
			write(t, file, siteFile(`url: "http://new.test"`))
			if n.ReloadFile() == nil {
				t.Fatal("the check passed")
			}
			time.Sleep(time.Minute)
			if _, routes := send(f.Transport("client.test"), "GET", n.URL()+"/routes", nil); !strings.Contains(routes, "old.test") {
				t.Fatalf("while the check fails, the routes are %s", routes)
			}
			switch event {
			case "the new one starts":
				next.Start()
			case "the old one stops":
				old.Stop()
			case "an edit":
				defer func() { _ = n.ReloadFile() }() // a node must stop with its gauges at 0
				write(t, file, siteFile(`url: "http://old.test"`))
				old.Stop()
			case "a rollback":
				write(t, file, siteFile(`url: "http://old.test"`))
				if err := n.ReloadFile(); err != nil {
					t.Fatal(err)
				}
				next.Start()
			}
			time.Sleep(8 * time.Second)
			transport := f.Transport("client.test")
			if _, routes := send(transport, "GET", n.URL()+"/routes", nil); !strings.Contains(routes, want+".test") {
				t.Errorf("after %s, the routes are %s", event, routes)
			}
			if _, metrics := send(transport, "GET", n.URL()+"/metrics", nil); strings.Contains(metrics, `failed{source="config"} 1`) != (event == "an edit") {
				t.Errorf("after %s, aquifer_reload_failed is wrong", event)
			}
		})
	}
}
