package replication_test

import (
	"io"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

func TestNodeWarnsBeforeValkeyIsFull(t *testing.T) {
	w := newWorld(t, "--maxmemory", "40mb")
	a := w.start("a")
	a.pause()
	for _, tenths := range []int{1, 8} {
		w.Do("SETRANGE", "ballast-"+strconv.Itoa(tenths), strconv.Itoa(map[int]int{1: 3 << 20, 8: 28 << 20}[tenths]-100), "x")
		a.submit(w.job("ada", strconv.Itoa(tenths)), "replicated") // a node that writes reads the memory each second
		w.until("the gauge follows", func() bool { return a.memoryRatio() > float64(tenths)/10 })
		health, err := a.FleetHealth(t.Context())
		if warns := strings.Contains(strings.Join(health.Notices, " "), "over 80% of its 40 MB"); err != nil || warns != (tenths == 8) {
			t.Errorf("at %.2f of its memory: got %+v, %v", a.memoryRatio(), health.Findings, err)
		}
	}
}

func (m *member) memoryRatio() float64 {
	resp, err := http.Get("http://" + m.address + "/metrics")
	if err != nil {
		m.w.t.Fatal(err)
	}
	defer resp.Body.Close()
	metrics, _ := io.ReadAll(resp.Body)
	ratio, _ := strconv.ParseFloat(string(regexp.MustCompile(`\naquifer_replication_valkey_memory_ratio (\S+)`).FindSubmatch(metrics)[1]), 64)
	return ratio
}
