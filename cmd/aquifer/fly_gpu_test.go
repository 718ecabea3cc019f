package main

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
)

const flyGPUExample = "../../deploy/fly/gpu.yaml"

func TestFlyGPUExampleUsesTheNearestServerAndSpillsToAllRegions(t *testing.T) {
	environ := append(flyEnv(t), "CONFIG_PATH="+flyGPUExample, "GPU_API_KEY=secret", "AQUIFER_CLUSTER_GOSSIP_KEY="+strings.Repeat("A", 32),
		"AQUIFER_PEER_SECRET="+strings.Repeat("p", 32), "AQUIFER_API_TOKENS="+strings.Repeat("t", 32))
	cfg, warnings, err := node.FromEnv(environ, "host")
	if err != nil || len(warnings) > 0 {
		t.Fatalf("%v, warnings %v", err, warnings)
	}
	backends := cfg.Routes["llm"].Backends
	if len(backends) != 2 {
		t.Fatalf("backends: %+v", backends)
	}
	if local := backends[0]; local.URL != "https://ord.gpu.example.com" {
		t.Errorf("a node in ord has the backend %q", local.URL)
	}
	if spill := backends[1]; !slices.Equal(spill.Regions, []string{"all"}) || spill.SpillAfter != 2*time.Second {
		t.Errorf("the second backend is %+v", spill)
	}
}

func TestFlyReadmeShowsTheGPUExample(t *testing.T) {
	example := regexp.MustCompile(`(?m)^ *#.*\n`).ReplaceAllString(readFile(t, flyGPUExample), "")
	if !strings.Contains(readFile(t, "../../deploy/fly/README.md"), example) {
		t.Errorf("deploy/fly/README.md lacks:\n%s", example)
	}
}
