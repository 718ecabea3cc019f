package replication_test

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

func TestMain(m *testing.M) { valkeytest.Main(m) }

const (
	prefix = "aquifer:{default}:"
	apiKey = "Bearer sk-very-secret"
	// response is longer than the stored result of the test nodes, so every webhook needs a payload.
	response = "the whole response of the target"
)

// world is a Valkey, a target and a webhook receiver.
type world struct {
	*valkeytest.Server
	t                *testing.T
	target, receiver *httptest.Server
	receiverDown     atomic.Bool
	holder           *member           // nil with Valkey
	addresses        map[string]string // of the members, if the copies are at a holder

	mu       sync.Mutex
	calls    map[string][]string // the nodes that have sent each job, by its key
	order    []string            // the keys, as the target has received them
	webhooks []string            // the bodies that the receiver has accepted
}

func newWorld(t *testing.T, valkeyArgs ...string) *world {
	t.Helper()
	t.Parallel()
	w := &world{Server: valkeytest.Start(t, valkeyArgs...), t: t, calls: make(map[string][]string)}
	w.target = httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		key := r.URL.Path[1:]
		w.mu.Lock()
		w.calls[key] = append(w.calls[key], r.Header.Get("X-Aqueduct-Node-Id"))
		w.order = append(w.order, key)
		first := len(w.calls[key]) == 1
		w.mu.Unlock()
		if first && strings.HasPrefix(key, "hang") {
			<-r.Context().Done()
		}
		_, _ = io.WriteString(rw, response)
	}))
	t.Cleanup(w.target.Close)
	w.receiver = httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		switch {
		case r.Method != http.MethodPost:
			rw.WriteHeader(http.StatusNotFound)
		case w.receiverDown.Load():
			rw.WriteHeader(http.StatusInternalServerError)
		default:
			w.mu.Lock()
			defer w.mu.Unlock()
			w.webhooks = append(w.webhooks, string(body))
		}
	}))
	t.Cleanup(w.receiver.Close)
	return w
}

// dial connects the addresses in the released fixtures to the test's servers. Nothing leaves the machine.
func (w *world) dial(ctx context.Context, network, address string) (net.Conn, error) {
	switch address {
	case releasedTarget, publicTarget:
		address = w.target.Listener.Addr().String()
	case releasedReceiver:
		address = w.receiver.Listener.Addr().String()
	}
	if host, _, _ := net.SplitHostPort(address); network != "unix" && host != "localhost" && !net.ParseIP(host).IsLoopback() {
		return nil, fmt.Errorf("the test dials only loopback addresses, got %s", address)
	}
	return new(net.Dialer).DialContext(ctx, network, address)
}

func (w *world) until(what string, ok func() bool) {
	w.t.Helper()
	valkeytest.Until(w.t, func() error {
		if !ok() {
			return fmt.Errorf("waiting until %s", what)
		}
		return nil
	})
}

// sent returns the nodes that have sent each job so far.
func (w *world) sent() map[string][]string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.calls)
}

// awaitWebhooks waits for n webhooks, and checks that each has the whole response.
func (w *world) awaitWebhooks(n int) {
	w.t.Helper()
	w.until(fmt.Sprintf("%d webhooks have arrived", n), func() bool { w.mu.Lock(); defer w.mu.Unlock(); return len(w.webhooks) >= n })
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, body := range w.webhooks {
		if !strings.Contains(body, response) || len(w.webhooks) > n {
			w.t.Fatalf("want %d webhooks with the whole response, got %q", n, w.webhooks)
		}
	}
}

// checkSentOnce checks that exactly n jobs were sent, each once.
func (w *world) checkSentOnce(n int) {
	w.t.Helper()
	sent := w.sent()
	for key, nodes := range sent {
		if len(nodes) != 1 {
			w.t.Errorf("job %s was sent by %v", key, nodes)
		}
	}
	if len(sent) != n {
		w.t.Errorf("%d jobs were sent, want %d", len(sent), n)
	}
}

// field returns a field of a job's copy, or "".
func (w *world) field(id, name string) string {
	text, _ := w.Do("HGET", prefix+"job:"+id, name).ToString()
	return text
}

func (w *world) number(command ...string) int64 {
	n, _ := w.Do(command...).AsInt64()
	return n
}

// member is a node that reaches Valkey through a cable.
type member struct {
	*client.Client
	w     *world
	id    string
	env   []string
	dir   string
	cable *cable
	stop  func()
	log   logBuffer

	openStore func(context.Context, node.StoreOptions) (store.Store, error) // nil for the built-in store

	address string // of its API
}

// logBuffer keeps a node's log.
type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *logBuffer) has(text string) bool { return l.count(text) > 0 }

func (l *logBuffer) count(text string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.text.String(), text)
}

// member returns a member with an empty disk that does not run yet.
func (w *world) member(id string, env ...string) *member {
	return &member{w: w, id: id, env: env, dir: w.t.TempDir(), cable: newCable(w.t, w.Addr)}
}

// start starts a node on an empty disk. It runs until the test ends.
func (w *world) start(id string, env ...string) *member {
	w.t.Helper()
	m := w.member(id, env...)
	m.run()
	w.t.Cleanup(func() { m.stop() })
	return m
}

// build returns a node on the member's disk.
func (m *member) build(env ...string) *node.Node {
	t := m.w.t
	t.Helper()
	cfg, _, err := node.FromEnv(slices.Concat([]string{
		"AQUIFER_LISTEN=127.0.0.1:0", "AQUIFER_NODE_ID=" + m.id, "DB_PATH=" + filepath.Join(m.dir, "db"), "AQUIFER_RESULT_MAX_BYTES=9",
		"AQUIFER_SHUTDOWN_QUIESCE_MS=0", "AQUIFER_MAX_SYNC_LAG_MS=0", "AQUIFER_RETRY_MAX_BACKOFF_SECONDS=1", "AQUIFER_TAKEOVER_SECONDS=3600",
		"AQUIFER_REPLICATION=valkey", "AQUIFER_REPLICATION_KEYS=" + strings.Repeat("k", 32), "AQUIFER_VALKEY_URL=redis://" + m.cable.Addr().String(),
	}, m.holderEnv(), m.env, env), "host")
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range []*node.Target{&cfg.Targets.Default, &cfg.Webhooks.Default} {
		d.RPS, d.MaxConcurrent = 10000, 10
	}
	logger := slog.New(slog.NewTextHandler(io.MultiWriter(t.Output(), &m.log), nil)).With("node", m.id)
	n, err := node.New(cfg, node.Deps{Dial: m.w.dial, Logger: logger, OpenStore: m.openStore})
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// run starts the node on its disk.
func (m *member) run(env ...string) {
	t := m.w.t
	t.Helper()
	n := m.build(env...)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if err := n.Run(ctx); err != nil {
			t.Error(err)
		}
	}()
	m.Client, m.stop = n.Client(), func() { cancel(); <-ended }
	select {
	case <-n.Ready():
		m.address = n.Addr().String()
	case <-ended:
		t.FailNow()
	}
	if m.w.addresses != nil && m.id != holderID {
		m.awaitState("ok")
		m.w.until("the node is ready", func() bool { return m.Ready(t.Context()) == nil })
	}
}

// die stops the node without letting Valkey hear of it.
func (m *member) die() {
	m.cable.cut()
	m.stop()
	m.cable.mend()
}

// pause keeps the node from sending jobs. The pause is stored on its disk.
func (m *member) pause() {
	m.w.t.Helper()
	if _, err := m.PauseTarget(m.w.t.Context(), m.w.target.Listener.Addr().String()); err != nil {
		m.w.t.Fatal(err)
	}
}

func (m *member) resume() {
	m.w.t.Helper()
	if _, err := m.ResumeTarget(m.w.t.Context(), m.w.target.Listener.Addr().String()); err != nil {
		m.w.t.Fatal(err)
	}
}

func (w *world) job(user, key string) client.Submission {
	return client.Submission{
		UserID: user, IdempotentKey: key, Method: "POST", URL: w.target.URL + "/" + key, WebhookURL: w.receiver.URL,
		Headers: map[string]string{"Authorization": apiKey},
	}
}

// submit submits a job and checks the durability of its receipt.
func (m *member) submit(s client.Submission, durability string) string {
	m.w.t.Helper()
	got, err := m.Submit(m.w.t.Context(), s)
	if err != nil || got.Durability != durability {
		m.w.t.Fatalf("job %s: got %+v, %v; want the durability %q", s.IdempotentKey, got, err, durability)
	}
	return got.JobID
}

func (m *member) status() client.Replication {
	m.w.t.Helper()
	h, err := m.Health(m.w.t.Context())
	if err != nil {
		m.w.t.Fatal(err)
	}
	return *h.Replication
}

func (m *member) awaitState(state string) {
	m.w.t.Helper()
	m.w.until(m.id+" is "+state, func() bool { return m.status().State == state })
}

// awaitCopied waits until every job has a copy and every copy is adopted.
func (m *member) awaitCopied() {
	m.w.t.Helper()
	m.w.until(m.id+" has copied everything", func() bool {
		s := m.status()
		return s.State == "ok" && s.JobsWithoutCopy == 0 && s.JobsToAdopt == 0
	})
}

func (m *member) backlog() int {
	m.w.t.Helper()
	s, err := m.Stats(m.w.t.Context())
	if err != nil {
		m.w.t.Fatal(err)
	}
	return s.Backlog + s.Delayed + s.PendingWebhooks
}

func (m *member) awaitJob(id string, status job.Status, webhook job.WebhookState) (got client.Job) {
	m.w.t.Helper()
	valkeytest.Until(m.w.t, func() (err error) {
		if got, err = m.Get(m.w.t.Context(), id); err == nil && (got.Status != status || got.Webhook.State != webhook) {
			err = fmt.Errorf("the job is %s, and its webhook is %s", got.Status, got.Webhook.State)
		}
		return err
	})
	return got
}

// cable is a TCP proxy that can be cut and moved to another server.
type cable struct {
	net.Listener
	delay atomic.Int64 // the time.Duration by which each reply is late
	mu    sync.Mutex
	to    string
	isCut bool
	conns []net.Conn
}

func newCable(t *testing.T, to string) *cable {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	c := &cable{Listener: l, to: to}
	t.Cleanup(func() { _ = l.Close(); c.cut() })
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			c.connect(conn)
		}
	}()
	return c
}

func (c *cable) connect(in net.Conn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isCut {
		_ = in.Close()
		return
	}
	out, err := new(net.Dialer).DialContext(context.Background(), "tcp", c.to)
	if err != nil {
		_ = in.Close()
		return
	}
	c.conns = append(c.conns, in, out)
	go func() { _, _ = io.Copy(lateWriter{in, &c.delay}, out); _ = in.Close() }()
	go func() { _, _ = io.Copy(out, in); _ = out.Close() }()
}

type lateWriter struct {
	to    io.Writer
	delay *atomic.Int64
}

func (w lateWriter) Write(p []byte) (int, error) {
	time.Sleep(time.Duration(w.delay.Load()))
	return w.to.Write(p)
}

func (c *cable) cut() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, conn := range c.conns {
		_ = conn.Close()
	}
	c.isCut, c.conns = true, nil
}

func (c *cable) mend() { c.moveTo(c.to) }

func (c *cable) moveTo(address string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isCut, c.to = false, address
}
