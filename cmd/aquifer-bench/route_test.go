package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
)

func TestChatRequestsHaveTheirSizeAndShape(t *testing.T) {
	for _, size := range []int{1000, 4000, 100_000} {
		for _, stream := range []bool{false, true} {
			request := newChatRequest("host", chatPath, chatBody(size, stream))
			request.setKey(42)
			r, err := http.ReadRequest(bufio.NewReader(bytes.NewReader(request.bytes)))
			if err != nil {
				t.Fatal(err)
			}
			body, _ := io.ReadAll(r.Body)
			var chat struct {
				Messages, Tools []json.RawMessage
				Stream          bool
			}
			if err := json.Unmarshal(body, &chat); err != nil || len(body) != size || chat.Stream != stream {
				t.Fatalf("size %d: %d bytes, stream %v, %v", size, len(body), chat.Stream, err)
			}
			if len(chat.Messages) < max(2, size/2000) || len(chat.Tools) < max(1, size/5000) {
				t.Errorf("size %d: %d messages, %d tools", size, len(chat.Messages), len(chat.Tools))
			}
			if bytes.Index(body, []byte(`"model"`)) < bytes.LastIndex(body, []byte(`"role"`)) {
				t.Errorf("size %d: the model precedes a message", size)
			}
			if key := r.Header.Get("Authorization"); !strings.HasSuffix(key, "0042") {
				t.Errorf("key %q", key)
			}
		}
	}
}

func TestRouteTargetChecksTheBodyLength(t *testing.T) {
	near, far := net.Pipe()
	defer near.Close()
	go (&routeTargetCmd{Body: 3}).serveConn(far, []byte(okResponse))
	c := conn{nc: near, in: bufio.NewReader(near)}
	for body, want := range map[string]int{"abc": 200, "ab": 400} {
		got, err := c.exchange(t.Context(), newChatRequest("host", chatPath, body).bytes)
		if err != nil || got.status() != want {
			t.Errorf("%q: %s, %v", body, got.start, err)
		}
	}
}

func TestSlowStreamsLoseNoEvent(t *testing.T) {
	// Two streams have ten events each after their first. A write that takes a second makes the target fall behind.
	for write, want := range map[time.Duration]time.Duration{0: 950 * time.Millisecond, time.Second: 24 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			target := routeTargetCmd{Streams: 2, Events: 10, Tokens: 11, opened: make(chan chatStream, 2)}
			var bodies [2]bytes.Buffer
			for i := range bodies {
				target.opened <- chatStream{send: func(e []byte) { bodies[i].Write(e); time.Sleep(write) }, end: func() {}}
			}
			start := time.Now()
			if err := target.sendEvents(t.Context()); err != nil || time.Since(start) != want {
				t.Errorf("took %s, want %s: %v", time.Since(start), want, err)
			}
			for i := range bodies {
				if err := readChatEvents(&bodies[i], 11, lastEvents(0, 11), func(int64) {}); err != nil {
					t.Error(err)
				}
			}
		})
	}
}

func TestDamagedStreamsFail(t *testing.T) {
	at := func(stream, position int) string {
		e := []byte(chatEvent)
		stampEvent(e, stream, position, int64(100+position))
		return string(e)
	}
	a, b, c, last := at(7, 0), at(7, 1), at(7, 2), string(lastEvents(1000, 3))
	var sent []int64
	read := func(body string) error {
		return readChatEvents(strings.NewReader(body), 3, []byte(last), func(at int64) { sent = append(sent, at) })
	}
	if err := read(a + b + c + last); err != nil || !slices.Equal(sent, []int64{100, 101, 102}) {
		t.Errorf("intact stream: sent at %v, %v", sent, err)
	}
	for name, body := range map[string]string{
		"lost":           a + c + last,
		"repeated":       a + b + b + c + last,
		"last repeated":  a + b + c + c + last,
		"reordered":      a + c + b + last,
		"altered":        a + strings.Replace(b, "token", "taken", 1) + c + last,
		"another stream": a + at(8, 1) + c + last,
		"no usage":       a + b + c,
	} {
		if read(body) == nil {
			t.Errorf("%s: no error", name)
		}
	}
}

func TestUncountedTokensFail(t *testing.T) {
	quotas := []client.Quota{{Name: "tokens"}}
	for want, key := range map[string]client.RouteKey{
		"<nil>":                         {Calls: 2, OutputTokens: 300, Quotas: quotas},
		"150 output tokens for 2 calls": {Calls: 2, OutputTokens: 150, Quotas: quotas},
		"0 output tokens for 0 calls":   {Quotas: quotas},
		"learned no limit":              {Calls: 2, OutputTokens: 300},
	} {
		if err := checkTokens([]client.Route{{Keys: []client.RouteKey{key}}}, 150); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestRouteGoals(t *testing.T) {
	calls := map[string][]routeSample{
		contenderNode: {{rate: 45}, {rate: 10}, {rate: 90}},
		haproxy:       {{rate: 100}, {rate: 50}, {rate: 100}},
		vllmRouter:    {{rate: 50}, {rate: 50}, {rate: 50}},
	}
	streams := summarizeRoute(routeWorkload{BodyKB: 1, Streams: 10}, map[string][]routeSample{
		contenderDirect: {{latency: quantiles{P50: 1, P99: 2}}},
		contenderNode:   {{rate: 1, cpuMicros: 10, addedRSS: 500, latency: quantiles{P50: 3, P99: 7}}},
		haproxy:         {{rate: 9, cpuMicros: 6}},
	})
	if f := streams.Contenders[contenderNode]; f.AddedP50.Median != 2 || f.AddedP99.Median != 5 || f.RSSEach.Median != 50 {
		t.Errorf("%+v", f)
	}
	list := []routeSummary{streams}
	for _, size := range []int{1, 100, 1000} {
		list = append(list, summarizeRoute(routeWorkload{BodyKB: size, Keys: 1}, calls))
	}
	alone := summarizeRoute(routeWorkload{BodyKB: 1, Streams: 100}, map[string][]routeSample{contenderNode: {{cpuMicros: 15, addedRSS: 5000}}})
	var got []string
	for _, c := range slices.Concat(peerChecks(append(list, alone)), scaleChecks([]routeSummary{streams, alone})) {
		got = append(got, fmt.Sprint(c.Got, " ", c.limit(), " ", c.verdict()))
	}
	if want := []string{"0.6 >= 0.5 ok", "0.9 >= 1.05 MISS", "0.45 >= 0.4 ok", "1.5 <= 1.2 MISS", "1 <= 1.2 ok"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestRouteRunsThroughThePeer(t *testing.T) {
	for _, flags := range []string{"--sizes=1", "--sizes=1 --http2", "--streams=3", "--streams=3 --http2", "--sizes=30 --web"} {
		t.Run(flags, func(t *testing.T) {
			t.Parallel()
			code, out, errs := bench(t, strings.Fields("route --only=peer --c=2 --rounds=1 --duration=100ms --json "+flags)...)
			var rep routeReport
			if err := json.Unmarshal([]byte(out), &rep); code != 0 || err != nil || rep.Workloads[0].Contenders["go"].PeakRSS.Min == 0 {
				t.Errorf("exit code %d, %v\n%s%s", code, err, out, errs)
			}
		})
	}
}

func TestMissingHAProxyIsReported(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	if code, _, errs := bench(t, "route", "--peer=haproxy"); code != 1 || !strings.Contains(errs, "needs HAProxy") {
		t.Errorf("exit code %d\n%s", code, errs)
	}
}
