package main

import (
	"io"
	"net/http"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
)

func TestConsoleDemoRunsUntilCtrlC(t *testing.T) {
	c := start(t, (*exec.Cmd).StdoutPipe, []string{"TMPDIR=" + emptyTemp(t)}, "demo", "--console")
	server := regexp.MustCompile(`http://127\.0\.0\.1:\d+`).FindString(c.line("/console/"))
	resp, err := http.Get(server + "/console/")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if page, _ := io.ReadAll(resp.Body); !strings.Contains(string(page), "<title>Aquifer</title>") {
		t.Errorf("the printed address serves %q", page)
	}
	node, err := client.New(server, nil)
	if err != nil {
		t.Fatal(err)
	}
	for deadline, completed := time.Now().Add(patience), false; !completed; {
		if pause(t.Context(), 20*time.Millisecond) != nil || time.Now().After(deadline) {
			t.Fatal("no job completed")
		}
		for _, err := range node.List(t.Context(), client.Query{Status: "completed"}) {
			completed = err == nil
		}
	}
	for deadline := time.Now().Add(patience); !hasCacheHits(t, server); {
		if pause(t.Context(), 20*time.Millisecond) != nil || time.Now().After(deadline) {
			t.Fatal("no call hit a prompt cache")
		}
	}
	if batches := demoPage(t, server+"/batches"); !strings.Contains(batches, "nightly") {
		t.Errorf("the demo has no batch: %s", batches)
	}
	c.signal(syscall.SIGINT)
	if code := c.wait(); code != 130 {
		t.Errorf("exit code %d, want 130", code)
	}
}

// hasCacheHits reports whether GET /routes shows a hit rate of 10 % or more.
func hasCacheHits(t *testing.T, server string) bool {
	t.Helper()
	return regexp.MustCompile(`"hit_rate":0\.[1-9]`).MatchString(demoPage(t, server+"/routes"))
}

func demoPage(t *testing.T, url string) string {
	t.Helper()
	resp, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	return string(body)
}
