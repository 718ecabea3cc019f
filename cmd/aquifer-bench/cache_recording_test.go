package main

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
)

func TestRecordedAgents(t *testing.T) {
	read := func(text string) ([]llmsim.Script, error) {
		path := filepath.Join(t.TempDir(), "sessions.jsonl")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return recordedAgents(llmsim.NewGenerator(1), path, 2)
	}
	for _, bad := range []string{"", "{", "{}", `{"turns":[{"prompt":0}]}`} {
		if _, err := read(bad); err == nil {
			t.Errorf("%q was accepted", bad)
		}
	}
	agents, err := read(`{"system":2048,"turns":[{"prompt":4096},{"pause":500,"prompt":5000,"repeated":3072}]}`)
	if err != nil {
		t.Fatal(err)
	}
	if len(agents[0]) != 30 || agents[0][1].Pause != time.Minute {
		t.Fatalf("got %+v", agents[0])
	}
	first := agents[0][0].Blocks
	for shared, other := range map[int][]int{6: agents[0][1].Blocks, 3: agents[1][0].Blocks} {
		if !slices.Equal(first[:shared], other[:shared]) || first[shared] == other[shared] {
			t.Errorf("%v and %v should share %d blocks", first, other, shared)
		}
	}
}
