package main

import (
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/aquifer-fleet/aquifer/node"
)

const siteRecipes = "../../deploy/site/"

// siteRoute returns the route of a recipe's file, which must admit visitors without a token.
func siteRoute(t *testing.T, file string) node.Route {
	t.Helper()
	cfg, warnings, err := node.FromEnv([]string{"CONFIG_PATH=" + siteRecipes + file}, "host")
	if err != nil || len(warnings) > 0 || !cfg.Routes["site"].Anonymous {
		t.Fatalf("%s: %v, warnings %v, routes %v", file, err, warnings, cfg.Routes)
	}
	return cfg.Routes["site"]
}

func TestSiteRecipesAgreeWithTheirRoutes(t *testing.T) {
	compose := siteRoute(t, "compose/config/aquifer.yaml")
	systemd := siteRoute(t, "systemd/aquifer.yaml")
	pods := siteRoute(t, "k8s/targets.yaml")
	for file, want := range map[string]string{
		"compose/compose.yaml":     "ipv4_address: " + compose.TrustedProxies + "}",
		"compose/config/Caddyfile": "reverse_proxy node-1" + compose.Listen,
		"systemd/aquifer.socket":   "ListenStream=" + systemd.Listen,
		"systemd/Caddyfile":        "reverse_proxy " + systemd.Listen,
		"k8s/nodes.yaml":           "containerPort: " + strings.TrimPrefix(pods.Listen, ":"),
	} {
		if !strings.Contains(readFile(t, siteRecipes+file), want) {
			t.Errorf("%s lacks %q", file, want)
		}
	}
}

func TestComposeSitePublishesOnlyCaddy(t *testing.T) {
	var file composeFile
	if err := yaml.Unmarshal([]byte(readFile(t, siteRecipes+"compose/compose.yaml")), &file); err != nil {
		t.Fatal(err)
	}
	for name, s := range file.Services {
		if published := len(s.Ports) > 0; published != (name == "caddy") {
			t.Errorf("%s publishes %q", name, s.Ports)
		}
	}
}
