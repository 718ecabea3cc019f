package settings_test

import (
	"reflect"
	"slices"
	"testing"

	"github.com/aquifer-fleet/aquifer/node"
)

func TestUnknownNames(t *testing.T) {
	_, warnings, err := node.FromEnv([]string{
		"AQUIFER_MAX_BODY_BYTE=1", "AQUIFER_LOGLEVEL=info",
		"AQUIFER_IDLE_TIMEOUT_SECONDS=300", "AQUIFERS=1", "AQUIFER_FOO=1", "AQUIFER_DB_PATH=/data", "HOME=/", "AQUIFER_LOG=json",
		"AQUIFER_PROXY_DIRECT_ATTEMPT_TIMEOUT_SECONDS=3", "AQUIFER_PROXY_BREAKER_RETRY_MULTIPLIER=3",
	}, "h")
	if err != nil {
		t.Fatal(err)
	}
	want := []node.Warning{
		{Name: "AQUIFER_DB_PATH", Text: "unknown setting; the closest match is DB_PATH"},
		{Name: "AQUIFER_FOO", Text: "unknown setting"},
		{Name: "AQUIFER_LOGLEVEL", Text: "unknown setting; the closest match is AQUIFER_LOG_LEVEL"},
		{Name: "AQUIFER_MAX_BODY_BYTE", Text: "unknown setting; the closest match is AQUIFER_MAX_BODY_BYTES"},
	}
	if !reflect.DeepEqual(warnings, want) {
		t.Errorf("got %v", warnings)
	}
}

func TestIgnoredVariablesWarn(t *testing.T) {
	const direct = "it is ignored: the node uses only HTTPS_PROXY and HTTP_PROXY, and only with AQUIFER_EGRESS_PROXY=true"
	_, got, err := node.FromEnv([]string{
		"HTTP_PROXY=http://user:secret@proxy.test", "http_proxy=http://proxy.test", "https_proxy=http://proxy.test", "ALL_PROXY=", "NO_PROXY=a",
		"aquifer_log=json", "\ufeffPORT=9000", "DB_PATH=a", "db_path=b",
	}, "host-1")
	want := []node.Warning{
		{Name: "HTTP_PROXY", Text: direct},
		{Name: "aquifer_log", Text: `"aquifer_log" is ignored; write the name exactly as AQUIFER_LOG`},
		{Name: "https_proxy", Text: direct},
		{Name: "\ufeffPORT", Text: `"\ufeffPORT" is ignored; write the name exactly as PORT`},
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("warnings %q, error %v", got, err)
	}
}
