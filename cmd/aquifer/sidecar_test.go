package main

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/aquifer-fleet/aquifer/node"
)

// sidecarContainer holds the parts of a container in deploy/sidecar that the test checks.
type sidecarContainer struct {
	Env      []struct{ Name, Value string }
	Startup  execProbe `yaml:"startupProbe"`
	Liveness execProbe `yaml:"livenessProbe"`
}

type execProbe struct{ Exec struct{ Command []string } }

func (c sidecarContainer) environ() (env []string) {
	for _, v := range c.Env {
		env = append(env, v.Name+"="+strings.Replace(v.Value, "/etc/aquifer", "../../deploy/sidecar", 1))
	}
	return env
}

func TestSidecarServesItsApplicationOnLoopback(t *testing.T) {
	var deployment struct {
		Spec struct {
			Template struct {
				Spec struct {
					GraceSeconds   int `yaml:"terminationGracePeriodSeconds"`
					Containers     [1]sidecarContainer
					InitContainers [1]sidecarContainer `yaml:"initContainers"`
				}
			}
		}
	}
	if err := yaml.Unmarshal([]byte(readFile(t, "../../deploy/sidecar/deployment.yaml")), &deployment); err != nil {
		t.Fatal(err)
	}
	pod := deployment.Spec.Template.Spec
	app, sidecar := pod.Containers[0], pod.InitContainers[0]
	settings := slices.DeleteFunc(sidecar.environ(), func(v string) bool { return strings.HasPrefix(v, serverVar+"=") })
	cfg, warnings, err := node.FromEnv(append(imageEnv(t), settings...), "host")
	if err != nil || len(warnings) > 0 {
		t.Fatalf("%v, warnings %v", err, warnings)
	}

	if address, err := netip.ParseAddrPort(cfg.Listen); err != nil || !address.Addr().IsLoopback() {
		t.Errorf("a node without tokens listens at %q", cfg.Listen)
	}
	server := "http://" + cfg.Listen
	if _, ok := cfg.Routes["openai"]; !ok || !slices.Contains(app.environ(), "OPENAI_BASE_URL="+server+"/via/openai/v1") {
		t.Errorf("the application has %q; the node at %s has the routes %v", app.environ(), server, cfg.Routes)
	}
	for _, probe := range []execProbe{sidecar.Startup, sidecar.Liveness} {
		commandOf(t, "deploy/sidecar", probe.Exec.Command)
	}
	if !slices.Contains(sidecar.environ(), serverVar+"="+server) {
		t.Errorf("with %q, commands in the sidecar do not call %s", sidecar.environ(), server)
	}
	if grace := time.Duration(pod.GraceSeconds) * time.Second; grace <= cfg.ShutdownTimeout() {
		t.Errorf("the pod has %v to stop; the shutdown may take %v", grace, cfg.ShutdownTimeout())
	}
}
