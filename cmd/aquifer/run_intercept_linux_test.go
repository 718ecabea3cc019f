package main

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/network/cafile/catest"
)

// newTLSProvider starts a provider that OPENAI_BASE_URL names. It responds with what a signature covers, and with a link to itself.
func (w *runWorld) newTLSProvider() *httptest.Server {
	server := httptest.NewTLSServer(http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		out.Header().Set("Location", "https://"+r.Host+"/next")
		fmt.Fprintf(out, "%d %s%s %s", w.executed.Add(1), r.Host, r.RequestURI, r.Header.Get("Accept-Encoding"))
	}))
	w.t.Cleanup(server.Close)
	w.env = append(w.env, "OPENAI_BASE_URL="+server.URL+"/v1")
	return server
}

func (w *runWorld) trust(server *httptest.Server) {
	path := filepath.Join(w.dir, "root.pem")
	if err := os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600); err != nil {
		w.t.Fatal(err)
	}
	w.env = append(w.env, "SSL_CERT_FILE="+path)
}

// intercepted is like wrapped for aquifer run --intercept. Its client uses the command's variables.
type intercepted struct {
	*wrapped
	client *http.Transport
}

func (w *runWorld) intercept(args ...string) intercepted {
	w.t.Helper()
	args = append(append([]string{"run", "--intercept"}, args...), "sh", "-c", `echo "$OPENAI_BASE_URL $HTTPS_PROXY $SSL_CERT_FILE"; exec cat`)
	c := &wrapped{t: w.t, cmd: w.command(args...)}
	c.cmd.Stderr = &c.stderr
	c.stdin, _ = c.cmd.StdinPipe()
	stdout, _ := c.cmd.StdoutPipe()
	if err := c.cmd.Start(); err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { c.end() })
	var address, bundle string
	if _, err := fmt.Fscanln(bufio.NewReader(stdout), &c.base, &address, &bundle); err != nil {
		w.t.Fatalf("%v: %s", err, c.end())
	}
	proxy, _ := url.Parse(address)
	text, _ := os.ReadFile(bundle)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(text)
	return intercepted{c, &http.Transport{Proxy: http.ProxyURL(proxy), TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}}
}

// post sends a signed request, and checks the start of its status and body.
func (c intercepted) post(url, want string) http.Header {
	c.t.Helper()
	r, _ := http.NewRequestWithContext(c.t.Context(), http.MethodPost, url, strings.NewReader("{}"))
	r.Header.Set("Authorization", "AWS4-HMAC-SHA256 Credential=AKID/scope, Signature=1")
	r.Header.Set("Accept-Encoding", "br")
	resp, err := c.client.RoundTrip(r)
	if err != nil {
		c.t.Fatal(err)
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	if got := fmt.Sprint(resp.StatusCode, " ", string(body)); !strings.HasPrefix(got, want) {
		c.t.Fatalf("%s: got %q, want %q", url, got, want)
	}
	return resp.Header
}

func TestInterceptKeepsURLsAndSignedPartsAndResumes(t *testing.T) {
	w := newRunWorld(t)
	provider := w.newTLSProvider()
	w.trust(provider)
	const path = "/model/a%3A0%2Fb//converse?z=1&a=%7E"
	for _, summary := range []string{"1 call, waited", "1 call, 1 replayed"} {
		c := w.intercept("--resume", "x")
		header := c.post(provider.URL+path, "200 1 "+provider.Listener.Addr().String()+path+" br")
		if out := c.end(); c.base != provider.URL+"/v1" || header.Get("Location") != provider.URL+"/next" || !strings.Contains(out, summary) {
			t.Errorf("base URL %s, link %s, output %q", c.base, header.Get("Location"), out)
		}
	}
	if w.awaitNoNode(); len(w.nodes()) != 0 {
		t.Errorf("left behind: %q", w.nodes())
	}
}

func TestInterceptVerifiesTheProvider(t *testing.T) {
	w := newRunWorld(t)
	provider := w.newTLSProvider()
	w.intercept("--max-wait", "1").post(provider.URL, "502")
}

func TestInterceptSendsTheCallsOfAnyBackendToItsPool(t *testing.T) {
	w := newRunWorld(t)
	config := filepath.Join(w.dir, "routes.yaml")
	if err := os.WriteFile(config, fmt.Appendf(nil, "routes: {local: {urls: [%[1]s/a, %[1]s/b]}}", w.url), 0o600); err != nil {
		t.Fatal(err)
	}
	c := w.intercept("--config", config)
	c.post(w.url+"/b/x", "200 answer 1")
	c.post(w.url+"/outside", "200 answer 2")
	if out := c.end(); !strings.Contains(out, "2 calls") {
		t.Errorf("summary: %q", out)
	}
}

func TestInterceptCatchesTheAddressInADotenvFile(t *testing.T) {
	w := newRunWorld(t)
	other := httptest.NewServer(w)
	defer other.Close()
	if err := os.WriteFile(filepath.Join(w.dir, ".env"), []byte("GROQ_BASE_URL="+other.URL), 0o600); err != nil {
		t.Fatal(err)
	}
	c := w.intercept()
	c.post(other.URL+"/a", "200 answer 1")
	if out := c.end(); !strings.HasPrefix(out, "aquifer: 1 call,") {
		t.Errorf("output: %q", out)
	}
}

func TestAnInterceptedRunWithoutCallsListsTheHostsThatItPassed(t *testing.T) {
	w := newRunWorld(t)
	other := httptest.NewServer(w)
	defer other.Close()
	c := w.intercept()
	r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, other.URL, nil)
	resp, err := c.client.RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if out := c.end(); !strings.Contains(out, "passed through to "+r.Host+";") {
		t.Errorf("got %q", out)
	}
}

func TestNestedInterceptCountsACallOnce(t *testing.T) {
	w := newRunWorld(t)
	provider := w.newTLSProvider()
	w.trust(provider)
	c := w.intercept("aquifer", "run", "--intercept")
	c.post(provider.URL, "200 1 ")
	if out := c.end(); !strings.HasPrefix(out, "aquifer: 1 call,") || !strings.Contains(out, "\naquifer: 0 calls") {
		t.Errorf("summaries: %q", out)
	}
}

func TestInterceptOutlivesItsNode(t *testing.T) {
	w := newRunWorld(t)
	provider := w.newTLSProvider()
	w.trust(provider)
	c := w.intercept()
	c.post(provider.URL, "200 1 ")
	killed := 0
	links, _ := filepath.Glob("/proc/[0-9]*/cwd")
	for _, link := range links {
		if dir, _ := os.Readlink(link); strings.HasPrefix(dir, w.dir+"/aquifer-") && killed == 0 { // only the node works there
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(link)))
			f, _ := os.Open(dir)
			_ = syscall.Kill(pid, syscall.SIGKILL)
			_ = syscall.Flock(int(f.Fd()), syscall.LOCK_SH) // waits for its death
			f.Close()
			killed++
		}
	}
	if c.post(provider.URL, "200 2 "); killed != 1 {
		t.Error("no node was killed")
	}
}

func TestRunTrustsTheRootsOfAnyClient(t *testing.T) {
	w := newRunWorld(t)
	w.trust(w.newTLSProvider())
	for _, variable := range []string{"SSL_CERT_FILE", "REQUESTS_CA_BUNDLE", "NODE_EXTRA_CA_CERTS", "AWS_CA_BUNDLE"} {
		w.env[len(w.env)-1] = variable + "=root.pem" // the node has another working directory
		c := w.start("--max-wait", "1")
		c.expect("POST", "/a", "200")
		c.end()
		w.awaitNoNode()
	}
}

func TestRunToleratesADamagedRoot(t *testing.T) {
	w := newRunWorld(t)
	w.trust(w.newTLSProvider())
	damaged := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: []byte("damaged")})
	w.env = append(w.env, "NODE_EXTRA_CA_CERTS="+catest.File(t, string(damaged)))
	c := w.start("--max-wait", "1")
	c.expect("POST", "/a", "200")
}
