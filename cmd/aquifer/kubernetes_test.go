package main

import (
	"bytes"
	"encoding/base64"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/aquifer-fleet/aquifer/node"
)

// podSpec holds the parts of the StatefulSet's pod that the tests check.
type podSpec struct {
	GraceSeconds int `yaml:"terminationGracePeriodSeconds"`
	Containers   []struct {
		Env       []struct{ Name, Value string }
		Lifecycle struct {
			PreStop struct{ Sleep struct{ Seconds int } } `yaml:"preStop"`
		}
	}
}

func TestKubernetesPodStartsAGossipNodeAndLetsItStop(t *testing.T) {
	var set struct {
		Spec struct {
			ServiceName string `yaml:"serviceName"`
			Template    struct{ Spec podSpec }
		}
	}
	if err := yaml.Unmarshal([]byte(readFile(t, "../../deploy/k8s/statefulset.yaml")), &set); err != nil {
		t.Fatal(err)
	}
	pod := set.Spec.Template.Spec
	expand := strings.NewReplacer("$(POD_NAME)", "aquifer-0", "$(POD_IP)", "10.1.0.7", "/etc/aquifer", "../../deploy/k8s")
	env := imageEnv(t)
	for _, v := range pod.Containers[0].Env {
		env = append(env, v.Name+"="+expand.Replace(v.Value))
	}
	// The recipe's README creates the secret. Each value is 32 random bytes in base64.
	for i, m := range regexp.MustCompile(`--from-literal=(\w+)=`).FindAllStringSubmatch(readFile(t, "../../deploy/k8s/README.md"), -1) {
		env = append(env, m[1]+"="+base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{byte(i)}, 32)))
	}
	cfg, warnings, err := node.FromEnv(env, "host")
	if err != nil || len(warnings) > 0 {
		t.Fatalf("%v, warnings %v", err, warnings)
	}
	if c := cfg.Cluster; c.SelfID != "aquifer-0" || len(c.Join) != 1 || !strings.HasPrefix(c.Join[0], set.Spec.ServiceName) {
		t.Errorf("node %q joins %q; the headless service is %q", c.SelfID, c.Join, set.Spec.ServiceName)
	}
	grace := time.Duration(pod.GraceSeconds-pod.Containers[0].Lifecycle.PreStop.Sleep.Seconds) * time.Second
	if longest := 315 * time.Second; grace <= longest {
		t.Errorf("the pod has %v after its preStop hook; the shutdown may take %v", grace, longest)
	}
}

func TestKubernetesProbesNeedNoToken(t *testing.T) {
	c := serve(t, "AQUIFER_API_TOKENS=token-of-the-probe-test")
	probes := regexp.MustCompile(`httpGet: \{path: (\S+),`).FindAllStringSubmatch(readFile(t, "../../deploy/k8s/statefulset.yaml"), -1)
	if len(probes) != 3 {
		t.Fatalf("found %d probes, want 3", len(probes))
	}
	for _, probe := range probes {
		if status := statusOfRequest(t, http.MethodGet, c.url+probe[1], "", http.Header{}); status != http.StatusOK {
			t.Errorf("GET %s: status %d", probe[1], status)
		}
	}
}

// statusOfRequest sends one request and returns the status of its response.
func statusOfRequest(t *testing.T, method, url, body string, header http.Header) int {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Header, req.Close = header, true
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	return resp.StatusCode
}
