package settings_test

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/internal/settings"
)

// All URLs that the node calls on its own behalf follow one rule, and an invalid URL prevents the start.
func TestServiceURLs(t *testing.T) {
	for url, want := range map[string]bool{
		"http://control:8080/register":           true,
		"https://control.example.com/register":   true,
		"http://control":                         true,
		"http://[fdaa::3]:8080/register?fleet=a": true,
		"control:8080/register":                  false,
		"control/register":                       false,
		"//control/register":                     false,
		"http:///register":                       false,
		"http://:8080/register":                  false,
		"http://control:/register":               false,
		"http://control:0/register":              false,
		"http://control:65536/register":          false,
		"http://control:99999/register":          false,
		"http://control:http/register":           false,
		"ftp://control/register":                 false,
		"http://user:password@control/register":  false,
		"http://user@control/register":           false,
		"http://control/register#":               false,
		"http://control/register#top":            false,
		"http://can alis/register":               false,
		"http://control/%zz":                     false,
		" http://control/register":               true, // surrounding white space is trimmed
		"http://control/register\n":              true,
	} {
		for _, environ := range [][]string{
			{"AQUIFER_REGISTRY_URL=" + url, trustsPrivate}, {"AQUIFER_DRAIN_WEBHOOK_URL=" + url, "AQUIFER_DRAIN_ENABLED=true"},
		} {
			_, _, err := node.FromEnv(environ, "host-1")
			var bad *node.ConfigError
			if want != (err == nil) || !want && !errors.As(err, &bad) {
				t.Fatalf("%q: %v", environ[0], err)
			}
			if want {
				continue
			}
			for _, p := range bad.Problems {
				if !strings.HasPrefix(environ[0], p.Name+"=") || strings.Contains(p.String(), "password") {
					t.Errorf("%q: %v", environ[0], p)
				}
			}
		}
	}
}

func FuzzValidURL(f *testing.F) {
	for _, text := range []string{
		"http://control:8080/drain", "https://[::1]/", "", "control/drain", "//control", "http://:80/", "http://u:p@[::1]:99999/#",
	} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if !settings.ValidURL(text) {
			return
		}
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, text, nil)
		if err != nil || req.URL.Hostname() == "" || req.URL.User != nil || req.URL.Fragment != "" {
			t.Errorf("%q is valid, but cannot be called: %v", text, err)
		}
	})
}

// A URL may carry a secret before an @, in each of its parameters and behind a #. Its host stays readable.
func TestSecretsInURLsAreHidden(t *testing.T) {
	for text, want := range map[string]string{
		"redis://sentinel:26379?master_set=m&sentinel_password=hunter2": "redis://sentinel:26379?master_set=[redacted]&sentinel_password=[redacted]",
		"redis://u:hunter2@sentinel/1?sentinel_user=hunter2":            "redis://[redacted]@sentinel/1?sentinel_user=[redacted]",
		"http://host/x?hunter2":                                  "http://host/x?[redacted]",
		"http://host/x?token=hunter2#hunter2":                    "http://host/x?token=[redacted]",
		"http://host/x?token=hunter2;hunter2?hunter2=hunter2&a=": "http://host/x?token=[redacted]&a=[redacted]",
		"http://host/x#hunter2":                                  "http://host/x#[redacted]",
		"http://host/x#?token=hunter2":                           "http://host/x#[redacted]",
		"http://host/?token=a@hunter2":                           "http://[redacted]",
		"redis://u:a?hunter2@host/":                              "redis://[redacted]",
		"http://host/#a@hunter2":                                 "http://[redacted]",
		"http://host/x":                                          "http://host/x",
		"":                                                       "",
	} {
		if got := settings.RedactURL(text); got != want {
			t.Errorf("%s is shown as %s, want %s", text, got, want)
		}
	}
}

func TestPasswordThatParsesAsAPortIsRejectedUnseen(t *testing.T) {
	for url, valid := range map[string]bool{
		"http://localhost:8472/hunter2@127.0.0.1:9/v1": false,
		"https://ada:12/a/hunter2@backend":             false,
		"http://localhost:4873/@scope/package":         true,
		"http://localhost:8000/models/a%40b":           true,
		"https://api.test/models/a@b":                  true,
	} {
		path := filepath.Join(t.TempDir(), "aquifer.yaml")
		_ = os.WriteFile(path, []byte("routes: {r: {url: '"+url+"'}}"), 0o600)
		for _, variable := range []string{"CONFIG_PATH=" + path, "AQUIFER_REGISTRY_URL=" + url} {
			_, _, err := node.FromEnv([]string{variable, "AQUIFER_TRUSTED_NETWORKS=private"}, "a")
			if (err == nil) != valid || strings.Contains(fmt.Sprint(err), "hunter2") {
				t.Errorf("%s in %s: got %v", url, variable, err)
			}
		}
	}
}
