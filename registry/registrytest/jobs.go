package registrytest

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"mime"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// jobRequest is the body of a request to /jobs or /proxy. It is re-encoded for the node, so an absent body or webhook_url arrives
// as null, and all other fields are dropped.
type jobRequest struct {
	UserID     string            `json:"user_id"`
	Key        string            `json:"idempotent_key"`
	URL        string            `json:"url"`
	Method     string            `json:"method"`
	Headers    map[string]string `json:"headers"`
	Body       *string           `json:"body"`
	WebhookURL *string           `json:"webhook_url"`
}

// queuedRequest is a request whose tenant has no node yet.
type queuedRequest struct {
	tenant string
	path   string
	body   []byte
	answer chan reply // buffered for one reply
}

// reply is the part of a node's response that Canalis relays.
type reply struct {
	status      int
	contentType string
	body        []byte
}

func (c *Canalis) serve(w http.ResponseWriter, r *http.Request) {
	if mediaType, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")); mediaType != "application/json" {
		http.Error(w, "Content-Type must be application/json", http.StatusUnsupportedMediaType)
		return
	}
	var in jobRequest
	if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	body, err := json.Marshal(in)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	req := &queuedRequest{in.UserID, r.URL.Path, body, make(chan reply, 1)}
	if address := c.assign(req); address != "" {
		if resp := c.deliver(r.Context(), address, req); resp != nil {
			defer func() { _ = resp.Body.Close() }()
			relay(w, resp)
			return
		}
	}
	select {
	case a := <-req.answer:
		a.write(w)
	case <-r.Context().Done():
	}
}

// assign returns the address of a tenant's node. If the tenant has none and no node has room, assign queues req and returns "".
func (c *Canalis) assign(req *queuedRequest) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	address := c.place(req.tenant, roleHTTP)
	if address == "" {
		c.enqueue(req)
	}
	return address
}

// enqueue adds req to its tenant's backlog. The caller must hold c.mu.
func (c *Canalis) enqueue(req *queuedRequest) {
	if len(c.pending[req.tenant]) == 0 {
		c.tenants = append(c.tenants, req.tenant)
	}
	c.pending[req.tenant] = append(c.pending[req.tenant], req)
}

// assignWaiting assigns nodes to the longest-waiting tenants and sends their backlogs. The caller must hold c.mu.
func (c *Canalis) assignWaiting() {
	var waiting []string
	for _, tenant := range c.tenants {
		address, backlog := c.place(tenant, roleHTTP), c.pending[tenant]
		if address == "" {
			waiting = append(waiting, tenant)
			continue
		}
		delete(c.pending, tenant)
		c.backlog.Go(func() { c.send(address, backlog) })
	}
	c.tenants = waiting
}

// initialRPS is the rate at which a backlog is sent until the node specifies one.
const initialRPS = 100

// send sends a backlog to a node at the rate that the node's responses specify.
func (c *Canalis) send(address string, backlog []*queuedRequest) {
	rps := float64(initialRPS)
	for i, req := range backlog {
		if i > 0 {
			timer := time.NewTimer(time.Duration(float64(time.Second) / rps))
			<-timer.C
		}
		resp := c.deliver(context.Background(), address, req)
		if resp == nil {
			continue
		}
		rps = pace(resp.Header, rps)
		body, err := io.ReadAll(resp.Body)
		_ = resp.Body.Close()
		if err != nil {
			resp.StatusCode, body = http.StatusBadGateway, []byte(err.Error())
		}
		req.answer <- reply{resp.StatusCode, resp.Header.Get("Content-Type"), body}
	}
}

// deliver returns a node's response to req, which is final even if it is a rejection. Only if the node is unreachable or draining,
// deliver queues req again, drops the node until its next ping, and returns nil. It also returns nil if ctx ends.
func (c *Canalis) deliver(ctx context.Context, address string, req *queuedRequest) *http.Response {
	resp, err := c.forward(ctx, address, req.path, req.body)
	if err == nil {
		if resp.StatusCode != http.StatusServiceUnavailable || resp.Header.Get("X-Aqueduct-Node-State") != "draining" {
			return resp
		}
		_ = resp.Body.Close()
	}
	if ctx.Err() == nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.instances, address)
		c.enqueue(req)
		c.assignWaiting()
	}
	return nil
}

// pace returns the rate in the response headers, or before if they have none.
func pace(h http.Header, before float64) float64 {
	for _, name := range []string{"X-Canalis-Rps", "X-Aqueduct-Rps", "X-Aquifer-Rps"} {
		if rps, err := strconv.ParseFloat(h.Get(name), 64); err == nil && rps > 0 {
			return rps
		}
	}
	return before
}

func (c *Canalis) forward(ctx context.Context, address, path string, body []byte) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+address+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := c.nodes.RoundTrip(req)
	if err == nil {
		c.observe(address, resp.Header)
	}
	return resp, err
}

// relay copies the status, content type and body of a node's response. It flushes an event stream as it arrives.
func relay(w http.ResponseWriter, resp *http.Response) {
	if contentType := resp.Header.Get("Content-Type"); !strings.HasPrefix(contentType, "text/event-stream") {
		body, err := io.ReadAll(resp.Body)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadGateway)
			return
		}
		reply{resp.StatusCode, contentType, body}.write(w)
		return
	}
	reply{resp.StatusCode, resp.Header.Get("Content-Type"), nil}.write(w)
	stream, buf := http.NewResponseController(w), make([]byte, 4096)
	for {
		n, err := resp.Body.Read(buf)
		if _, werr := w.Write(buf[:n]); werr != nil || stream.Flush() != nil || err != nil {
			return
		}
	}
}

func (a reply) write(w http.ResponseWriter) {
	w.Header().Set("Content-Type", a.contentType)
	w.WriteHeader(a.status)
	_, _ = w.Write(a.body)
}
