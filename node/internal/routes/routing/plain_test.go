package routing

import (
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/internal/web/forwarded"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// requestFrom parses "METHOD PATH BODY".
func requestFrom(line string) *job.Request {
	method, rest, _ := strings.Cut(line, " ")
	url, body, _ := strings.Cut(rest, " ")
	return &job.Request{
		Method: method, URL: url, Body: []byte(body), Relayed: true, Headers: []job.Header{{Name: "Content-Type", Value: "application/json"}},
	}
}

func TestIsPlainGoesByTheFormOfACall(t *testing.T) {
	pool, service := New("r", Config{URLs: "http://a.test"}, 0), New("r", Config{URLs: "http://a.test", PlainHTTP: true}, 0)
	for want, lines := range map[bool][]string{
		true: {
			`POST /messages {"text":"hi"}`, `POST /v1/messages {"to":"ada"}`, `POST /v1/orders {"model":"T"}`, `POST /models {"model":"T"}`,
			`GET /files/3`, `GET /api/v1/files/3`, `GET /files/file-1.txt`, `GET /models/3`, `POST /api/tags {}`, `POST /deployments/7/statuses {}`,
			`POST /reports/generate {"year":1}`, `GET /openai/skills`, `POST /r.git/git-receive-pack PACK`,
			`POST /messages/?session_id=1 {"jsonrpc":"2.0","id":1,"result":{"model":"m","role":"assistant"}}`,
		},
		false: {
			`POST /chat/completions`, `POST /messages {"model":"m"}`, `POST /v1/messages/batches {}`, `POST /v1/files`, `GET /v1/models`,
			`GET /api/tags`, `GET /responses/resp_1`, `GET /v1beta/files/abc`, `POST /upload/v1beta/files`, `GET /realtime?model=m`,
			`GET /openai/files?api-version=1`, `POST /api/show {"model":"m"}`, `POST /completion {"prompt":[1]}`, `POST /tokenize {"model":"m"}`,
			`POST /score {"model":"m","text_1":"a"}`, `POST /invocations {"messages":[{"role":"user"}]}`, `POST /batches {"input_file_id":"file-1"}`,
		},
	} {
		for _, line := range lines {
			q := requestFrom(line)
			if got := pool.IsPlain(q, q.Body); got != want {
				t.Errorf("IsPlain(%s) = %v", line, got)
			}
			if service.MayAddressModel(q) {
				t.Errorf("%s may address a model with api: http", line)
			}
		}
	}
}

func TestRouteForModelsHasNoPlainCall(t *testing.T) {
	for name, c := range map[string]Config{
		"provider":  {URL: "https://api.mistral.ai"},
		"models":    {Backends: []Backend{{URL: "http://a.test", Models: map[string]string{"m": ""}}}},
		"isolation": {URL: "http://a.test", IsolateUsers: new(true)},
		"tokens":    {URL: "http://a.test", Users: map[string]UserConfig{"*": {TPM: new(1.0)}}},
	} {
		if New("r", c, 0).IsPlain(requestFrom("POST /anything"), nil) {
			t.Errorf("%s: the call is plain", name)
		}
	}
}

func TestChatOfASitesOwnPageIsPlain(t *testing.T) {
	const browser = "Mozilla/5.0"
	site := Config{URLs: "http://a.test"}
	for name, tt := range map[string]struct {
		config            Config
		path, agent       string
		via, lists, plain bool
	}{
		"common path":       {config: site, path: "/api/chat", agent: browser, plain: true},
		"own path":          {config: site, path: "/ask", agent: browser, plain: true},
		"program":           {config: site, path: "/api/chat", agent: "curl/8"},
		"node's port":       {config: site, path: "/api/chat", agent: browser, via: true},
		"model server":      {config: site, path: "/api/chat", agent: browser, lists: true},
		"model path":        {config: site, path: "/chat/completions", agent: browser},
		"versioned path":    {config: site, path: "/v1/responses", agent: browser},
		"versioned backend": {config: Config{URLs: "http://a.test/v1"}, path: "/responses", agent: browser},
		"API key":           {config: Config{Backends: []Backend{{URL: "http://a.test", APIKey: "k"}}}, path: "/api/chat", agent: browser},
		"users":             {config: Config{URLs: site.URLs, Users: map[string]UserConfig{"*": {}}}, path: "/api/chat", agent: browser},
	} {
		route, q := New("r", tt.config, 0), requestFrom("POST "+tt.path+` {"model":"m","messages":[{"role":"user"}]}`)
		route.FollowModelLists(func(string) bool { return tt.lists })
		q.Headers = append(q.Headers, job.Header{Name: "User-Agent", Value: tt.agent})
		if !tt.via {
			q.Headers = append(q.Headers, job.Header{Name: forwarded.Header})
		}
		if got := route.IsPlain(q, q.Body); got != tt.plain {
			t.Errorf("%s: plain is %v", name, got)
		}
	}
}

func TestSubjectIsThePathAndTheDestination(t *testing.T) {
	for _, tt := range []struct {
		a, b  string
		alike bool
	}{
		{`GET /search?q=1`, `GET /search?q=2`, true},
		{`GET /pages/1`, `GET /pages/2`, false},
		{`POST /post {"channel":"a","text":"1"}`, `POST /post text=2&channel=a`, true},
		{`POST /post {"channel":"a"}`, `POST /post {"channel":"b"}`, false},
		{`POST /mcp {"params":{"name":"a"}}`, `POST /mcp {"params":{"name":"b"}}`, false},
	} {
		a, b := requestFrom(tt.a), requestFrom(tt.b)
		first, _ := subjectOf(a, a.Body)
		second, _ := subjectOf(b, b.Body)
		if got := first == second; got != tt.alike {
			t.Errorf("%s and %s: alike is %v", tt.a, tt.b, got)
		}
	}
}

func TestSessionIsACredentialButNoAccount(t *testing.T) {
	inHeader := func(id string) *job.Request {
		return &job.Request{Headers: []job.Header{{Name: "Mcp-Session-Id", Value: id}}}
	}
	inQuery := func(id string) *job.Request { return &job.Request{URL: "/messages?sessionId=" + id} }
	for _, with := range []func(string) *job.Request{inHeader, inQuery} {
		q := with("a")
		if hash, _ := account(q); hash != "" || SameCaller(q, with("b")) {
			t.Errorf("%+v has the account %q, or passes for another session", q, hash)
		}
	}
}

func TestQuotaAtAPortBelongsToTheCredentialOrElseToTheUser(t *testing.T) {
	route := New("site", Config{URL: "http://site.test"}, 0)
	for header, shared := range map[string]bool{
		"Accept": false, "Cookie": false, "Sec-Websocket-Protocol": false, "Authorization": true, "Private-Token": true,
	} {
		keyOf := func(user string) job.Tenant {
			q := &job.Request{Web: true, UserID: user, Headers: []job.Header{{Name: forwarded.Header}, {Name: header, Value: "same"}}}
			q.Call = route.Inspect(q, nil, "", false)
			return q.LimitKey(q.Call.Resource)
		}
		if got := keyOf("ada") == keyOf("bob"); got != shared {
			t.Errorf("two users with the same %s: shared is %v", header, got)
		}
	}
}

func TestNavigationIncludesTheFilesOfAPage(t *testing.T) {
	for request, want := range map[string]bool{
		"/ Sec-Fetch-Mode=navigate":                                       true,
		"/a Sec-Fetch-Mode=no-cors Sec-Fetch-Dest=style":                  true,
		"/a.js Sec-Fetch-Mode=cors Sec-Fetch-Dest=empty":                  false,
		"/ User-Agent=Mozilla/5.0 Accept=text/html,application/xhtml+xml": true,
		"/a User-Agent=Mozilla/5.0 Accept=text/css,*/*":                   true,
		"/a.js?v User-Agent=Mozilla/5.0 Accept=*/*":                       true,
		"/api User-Agent=Mozilla/5.0 Accept=*/*":                          false,
		"/a.js User-Agent=Java/17 Accept=text/html":                       false,
	} {
		fields := strings.Fields(request)
		q := &job.Request{URL: fields[0]}
		for _, field := range fields[1:] {
			name, value, _ := strings.Cut(field, "=")
			q.Headers = append(q.Headers, job.Header{Name: name, Value: value})
		}
		if got := isNavigation(q); got != want {
			t.Errorf("%s: got %v", request, got)
		}
	}
}

func TestPathMakesNoModelCallAtAPortWithReplay(t *testing.T) {
	sdk, browser := job.Header{Name: "Anthropic-Version"}, job.Header{Name: "User-Agent", Value: "Mozilla/5.0"}
	for name, tt := range map[string]struct {
		edit  func(*Config, *job.Request)
		plain bool
	}{
		"any client":      {func(*Config, *job.Request) {}, true},
		"SDK in a page":   {func(_ *Config, q *job.Request) { q.Headers = append(q.Headers, sdk, browser) }, true},
		"SDK in Firefox":  {func(_ *Config, q *job.Request) { q.Headers = append(q.Headers, sdk, job.Header{Name: "Origin"}) }, true},
		"SDK":             {func(_ *Config, q *job.Request) { q.Headers = append(q.Headers, sdk) }, false},
		"under /via/":     {func(_ *Config, q *job.Request) { q.Headers = nil }, false},
		"idempotency key": {func(_ *Config, q *job.Request) { q.Attached = false }, false},
		"no replay":       {func(c *Config, _ *job.Request) { c.Replay = false }, false},
		"API key":         {func(c *Config, _ *job.Request) { c.Backends[0].APIKey = "k" }, false},
		"rpm":             {func(c *Config, _ *job.Request) { c.Backends[0].RPM = 1 }, false},
		"tpm":             {func(c *Config, _ *job.Request) { c.Backends[0].TPM = 1 }, false},
	} {
		c := Config{Replay: true, Backends: []Backend{{URL: "http://site.test"}}}
		q := requestFrom(`POST /v1/chat/completions {"model":"m","messages":[{"role":"user","content":"hello"}]}`)
		q.Attached, q.Headers = true, append(q.Headers, job.Header{Name: forwarded.Header})
		tt.edit(&c, q)
		if got := New("site", c, 0).IsPlain(q, q.Body); got != tt.plain {
			t.Errorf("%s: plain is %v", name, got)
		}
	}
}
