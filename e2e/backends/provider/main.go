// Command provider serves a simulated provider with one or more API keys, each with its own quota. The scenarios of e2e/backends
// start it. GET /counts returns the calls of all API keys together.
package main

import (
	"crypto/rand"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
)

const ampleTokens = 10_000_000 // a minute

// An api is the wire format of a provider, and its way to report a quota.
type api interface {
	llmsim.Format
	llmsim.LimitStyle
}

type provider struct {
	api     api
	models  []string
	latency time.Duration
	slots   int64 // 0 means no limit
	running atomic.Int64
	full    atomic.Int64              // calls that found no slot
	servers map[string]*llmsim.Server // by API key
}

func main() {
	p := provider{servers: map[string]*llmsim.Server{}}
	listen := flag.String("listen", "", "the address to listen on")
	dialect := flag.String("api", "openai", "openai, anthropic or vllm")
	models := flag.String("models", "small", "the models, separated by commas")
	flag.DurationVar(&p.latency, "latency", time.Second, "the duration of a call")
	flag.Int64Var(&p.slots, "slots", 0, "the calls that run at once; others get 503")
	withAccounts := flag.Bool("accounts", false, "keep reasoning items and Gemini's files for each API key")
	flag.Parse()
	p.models, p.api = strings.Split(*models, ","), llmsim.OpenAI{}
	if *dialect == "anthropic" {
		p.api = llmsim.Anthropic{}
	}
	for _, arg := range flag.Args() {
		key, quota, _ := strings.Cut(arg, "=")
		perMinute, err := strconv.Atoi(quota)
		if err != nil {
			log.Fatalf("an argument must be API_KEY=REQUESTS_PER_MINUTE, got %q", arg)
		}
		p.addKey(key, perMinute)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("/", p.call)
	mux.HandleFunc("GET /v1/models", p.listModels)
	mux.HandleFunc("GET /counts", p.counts)
	if *withAccounts {
		(&accounts{provider: &p}).register(mux)
	} else {
		mux.Handle("POST /v1/responses", &responses{vLLM: *dialect == "vllm", latency: p.latency})
	}
	log.Fatal((&http.Server{Addr: *listen, Handler: mux, ReadHeaderTimeout: time.Minute}).ListenAndServe())
}

func (p *provider) addKey(key string, perMinute int) {
	server := &llmsim.Server{Format: p.api, APIKey: key, Models: map[string]*llmsim.Model{}}
	for _, model := range p.models {
		quota := &llmsim.Quota{Style: p.api, Requests: llmsim.PerMinute(perMinute), Tokens: llmsim.PerMinute(ampleTokens)}
		server.Models[model] = &llmsim.Model{Limiter: quota, Generate: p.generate}
	}
	p.servers[key] = server
}

func (p *provider) generate(c *llmsim.Call) {
	c.ID, c.Text = "simulated"+rand.Text(), []string{"Hello", " there"}
	c.InputTokens, c.OutputTokens, c.Generation = 8, c.MaxTokens, p.latency
}

func (p *provider) call(w http.ResponseWriter, r *http.Request) {
	server := p.servers[strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")+r.Header.Get("X-Api-Key")]
	if server == nil {
		respond(w, http.StatusUnauthorized, `{"error":{"type":"authentication_error","message":"Incorrect API key provided."}}`)
		return
	}
	running := p.running.Add(1)
	defer p.running.Add(-1) // before net/http sends a short response
	if p.slots > 0 && running > p.slots {
		p.full.Add(1)
		respond(w, http.StatusServiceUnavailable, `{"error":{"type":"server_error","message":"All slots are busy."}}`)
		return
	}
	server.ServeHTTP(w, r)
}

func (p *provider) listModels(w http.ResponseWriter, _ *http.Request) {
	var entries []string
	for _, model := range p.models {
		entries = append(entries, fmt.Sprintf(`{"id":%q,"object":"model","type":"model"}`, model))
	}
	respond(w, http.StatusOK, `{"object":"list","data":[`+strings.Join(entries, ",")+`]}`)
}

func (p *provider) counts(w http.ResponseWriter, _ *http.Request) {
	total := llmsim.Counts{Rejected: int(p.full.Load())}
	for _, server := range p.servers {
		for _, model := range server.Models {
			counts := model.Counts()
			total.Executed += counts.Executed
			total.Rejected += counts.Rejected
			total.Aborted += counts.Aborted
		}
	}
	_ = json.NewEncoder(w).Encode(total) // the client reports a broken response
}

func respond(w http.ResponseWriter, status int, body string) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	fmt.Fprint(w, body)
}
