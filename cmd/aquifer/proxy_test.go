package main

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/alecthomas/kong"

	"github.com/aquifer-fleet/aquifer/internal/testkit/port"
)

func parseProxy(args ...string) (*proxyCommand, error) {
	c := new(proxyCommand)
	_, err := kong.Must(c).Parse(args)
	return c, err
}

// startProxy returns the output of a proxy whose ports are free ones by default.
func startProxy(t *testing.T, args ...string) (string, error) {
	c, err := parseProxy(append([]string{"--listen", "0"}, args...)...)
	if err != nil {
		return "", err
	}
	var output strings.Builder
	n, err := c.start(t.Context(), &process{stdout: &output, stderr: io.Discard}, t.TempDir(), "0")
	if err == nil {
		t.Cleanup(func() { n.Stop() })
	}
	return output.String(), err
}

// startPathServer returns the address of a server that responds with the request's path.
func startPathServer(t *testing.T) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.URL.Path) }))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

func unusedAddress(t *testing.T) string {
	address, err := port.Take()
	if err != nil {
		t.Fatal(err)
	}
	return address
}

func TestProxyCommandServesEveryPathFromTheServersThatAnswer(t *testing.T) {
	up, down := startPathServer(t), unusedAddress(t)
	output, err := startProxy(t, down, up)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{up + "  answered", down + "  did not answer", "/console/"} {
		if !strings.Contains(output, want) {
			t.Errorf("the output lacks %q:\n%s", want, output)
		}
	}
	for _, path := range []string{"/", "/health", "/jobs", "/via/proxy/a"} {
		response, err := http.Get(strings.Fields(output)[1] + path)
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(response.Body)
		response.Body.Close()
		if string(body) != path {
			t.Errorf("GET %s: got %s, %q", path, response.Status, body)
		}
	}
}

func TestProxyCommandNamesTheBadArgument(t *testing.T) {
	server := startPathServer(t)
	_, serverPort, _ := net.SplitHostPort(server)
	for args, want := range map[string]string{
		"ftp://" + server:                             "<url> must be an absolute http or https URL",
		"http://ada:secret@" + server:                 "without credentials",
		"http://ada:secret@localhost:x":               `got "http://[redacted]@localhost:x"`,
		server + " " + server:                         "different URLs",
		"--api rest " + server:                        "--api must be",
		"--health-path up " + server:                  "--health-path must be a URL-encoded path",
		"--rps fast " + server:                        "--rps must be",
		"--max-concurrent 0 " + server:                "--max-concurrent must be",
		"--listen localhost " + server:                "--listen: must be a port or an address",
		"--listen " + server + " " + unusedAddress(t): "in use; choose another address with --listen",
		"--listen " + server + " " + serverPort:       "the proxy's own address",
		"--listen :" + serverPort + " " + server:      "the proxy's own address",
	} {
		_, err := startProxy(t, strings.Fields(args)...)
		if got := fmt.Sprint(err); !strings.Contains(got, want) || strings.Contains(got, "secret") {
			t.Errorf("%s: got %q, want %q", args, got, want)
		}
	}
}

func TestProxyCommandLeavesTheAPIPortToOthers(t *testing.T) {
	_, busy, _ := net.SplitHostPort(startPathServer(t))
	_, free, _ := net.SplitHostPort(unusedAddress(t))
	for _, tt := range []struct{ name, args, preferred, want string }{
		{"nobody needs it", busy, free, free},
		{"a program has it", free, busy, "0"},
		{"a server will take it", free, free, "0"},
		{"the proxy takes it", "--listen " + free + " " + busy, free, "0"},
	} {
		c, err := parseProxy(strings.Fields(tt.args)...)
		if err != nil {
			t.Fatal(err)
		}
		if got := c.apiAddress(t.Context(), tt.preferred); got != "127.0.0.1:"+tt.want {
			t.Errorf("%s: got %s, want port %s", tt.name, got, tt.want)
		}
	}
}
