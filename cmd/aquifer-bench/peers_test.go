package main

import (
	"bufio"
	"bytes"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/cmd/internal/commandline"
	"github.com/aquifer-fleet/aquifer/internal/testkit/child"
)

func TestPeersNeedANetworkWithOnlyLoopback(t *testing.T) {
	isolated := []net.Interface{{Name: "lo", Flags: net.FlagUp | net.FlagLoopback}, {Name: "tunl0"}}
	if err := requireLoopback(isolated); err != nil {
		t.Error(err)
	}
	if err := requireLoopback(append(isolated, net.Interface{Name: "eth0", Flags: net.FlagUp})); !strings.Contains(fmt.Sprint(err), "eth0") {
		t.Errorf("got %v", err)
	}
}

func TestMissingPeersNameTheirInstaller(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	for _, args := range []string{"route --peer=go,vllm-router", "ws --peer=centrifugo"} {
		if code, _, errs := bench(t, strings.Fields(args)...); code != commandline.Failed || !strings.Contains(errs, ".ci/bench-peers") {
			t.Errorf("%s: exit code %d\n%s", args, code, errs)
		}
	}
}

func TestRouteRejectsPeersThatItCannotMeasure(t *testing.T) {
	for _, flags := range []string{"--peer=go,go", "--peer=litellm --streams=2", "--peer=portkey --http2", "--peer=nginx"} {
		if code, _, errs := bench(t, strings.Fields("route "+flags)...); code != commandline.Usage {
			t.Errorf("%s: exit code %d\n%s", flags, code, errs)
		}
	}
}

func TestDescendantsIncludeWorkers(t *testing.T) {
	worker, err := child.Start(child.Program{Name: "worker", Path: "sleep", Args: []string{"600"}, Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer worker.Kill()
	if found, err := descendants(os.Getppid()); err != nil || !slices.Contains(found, worker.ID()) {
		t.Errorf("%d is not in %v: %v", worker.ID(), found, err)
	}
}

func TestReencodedResponsesMustKeepTheirText(t *testing.T) {
	l := routeLoad{BodyKB: 1, path: chatPath, reencoded: true, headers: portkeyHeaders("target")}
	for body, intact := range map[string]bool{`{"content":"` + completionText() + `"}`: true, `{"content":"other"}`: false} {
		b, _ := countingBuilds(t, body)
		c := l.newCaller(b[0].Addr, "{}")
		if err := c.call(t.Context()); (err == nil) != intact {
			t.Errorf("%.30s: %v", body, err)
		}
		c.close()
		r, err := http.ReadRequest(bufio.NewReader(bytes.NewReader(c.request.bytes)))
		if err != nil || r.Header.Get("X-Portkey-Provider") != "openai" {
			t.Errorf("%v:\n%s", err, c.request.bytes)
		}
	}
}

func TestResumedSessionsMustGetTheirWholeHistory(t *testing.T) {
	const (
		ack   = `{"data":{"type":"ack","message_id":"1"},"offset":1}`
		event = `{"data":{"type":"event","message_id":"e1","caused_by":"1"},"offset":2}`
	)
	for reply, want := range map[string]string{
		`"subscribe":{"publications":[` + ack + "," + event + "]}": "<nil>",
		`"subscribe":{"publications":[` + event + "]}":             "lost, repeated or reordered",
		`"error":{"code":103,"message":"permission denied"}`:       "permission denied",
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			conn, err := websocket.Accept(w, r, nil)
			if err != nil {
				return
			}
			defer conn.CloseNow()
			if _, request, _ := conn.Read(t.Context()); bytes.Contains(request, []byte(`"recover":true,"epoch":"abc"`)) {
				conn.Write(t.Context(), websocket.MessageText, []byte(`{"id":1,"connect":{}}`+"\n"+`{"id":2,`+reply+"}"))
				conn.Read(t.Context())
			}
		}))
		l := wsLoad{protocol: centrifugoProtocol{server: server.Listener.Addr().String()}, sessions: []*wsSession{{epoch: "abc", sent: 1}}}
		if err := l.resume(t.Context(), 0); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
		l.close()
		server.Close()
	}
}
