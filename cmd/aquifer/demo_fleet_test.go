package main

import (
	"net"
	"os/exec"
	"regexp"
	"syscall"
	"testing"
)

func TestFleetDemoReportsAndEndsItsNodesAtCtrlC(t *testing.T) {
	c := start(t, (*exec.Cmd).StdoutPipe, []string{"TMPDIR=" + emptyTemp(t), "PORT=nonsense"}, "demo", "--fleet")
	loopback := regexp.MustCompile(`127\.0\.0\.1:\d+`)
	address := loopback.FindString(demoPage(t, "http://"+loopback.FindString(c.line("/console/#/regions"))+"/health"))
	if address == "" {
		t.Error("the console's node does not report its address")
	}
	c.signal(syscall.SIGINT)
	c.line("What the clients and the backends saw")
	if code := c.wait(); code != 130 {
		t.Errorf("exit code %d, want 130", code)
	}
	if conn, err := net.Dial("tcp", address); err == nil {
		conn.Close()
		t.Errorf("a node still listens on %s", address)
	}
}
