package node_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node"
)

func secretFile(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestSecretsAreReadFromFiles(t *testing.T) {
	const url, first, second = "redis://:pass,word#1@valkey:6379", "the first secret of two", "the second secret of two"
	c, warnings, err := node.FromEnv([]string{
		"AQUIFER_REGION=ord", "AQUIFER_REGIONS=ams=http://localhost:1",
		"AQUIFER_PEER_SECRET_FILE=" + secretFile(t, "\ufeff# rotating\r\n"+first+"\r\n"+second+"\r\n"),
		"AQUIFER_WS_STORE=pebble", "AQUIFER_VALKEY_URL_FILE=" + secretFile(t, url+"\n"),
	}, "a")
	if err != nil || len(warnings) > 0 || c.Valkey.URL != url || !slices.Equal(c.Cluster.PeerSecret, []string{first, second}) {
		t.Errorf("got %q and %q, with %v, %v", c.Valkey.URL, c.Cluster.PeerSecret, warnings, err)
	}
}

func TestInvalidSecretFileIsNamedWithoutItsContents(t *testing.T) {
	const secret = "hunter2"
	for _, c := range []struct{ name, text, other, want string }{
		{"AQUIFER_PEER_SECRET", " \n", "", "has no secret"},
		{"AQUIFER_PEER_SECRET", secret, "", "at least 16 bytes"},
		{"AQUIFER_PEER_SECRET", "AQUIFER_PEER_SECRET=" + secret, "", "without NAME="},
		{"AQUIFER_WEBHOOK_SECRET", secret, "AQUIFER_WEBHOOK_SECRET=" + secret, "along with"},
		{"FLY_API_TOKEN", secret + "\n" + secret, "", "exactly one line"},
	} {
		_, _, err := node.FromEnv([]string{
			"AQUIFER_REGION=ord", "AQUIFER_REGIONS=ams=http://localhost:1", c.name + "_FILE=" + secretFile(t, c.text), c.other,
		}, "a")
		if err == nil || !strings.Contains(err.Error(), c.name+"_FILE: ") || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), secret) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
