package batches_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestBatchAPIRunsAFile(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(func(q nodetest.Request) nodetest.Reply {
			if strings.Contains(string(q.Body), "bad") {
				return nodetest.Status(400).Body(`{"error": "no"}`)
			}
			return nodetest.Text(string(q.Body))
		})
		for base, want := range map[string]string{
			"/via/api/v1": "/v1", "/via/api": "", "/via/api/openai/v1": "/openai/v1", "/via/plain/a%2Fb/_aquifer": "/a%2Fb", "/via/plain/_aquifer": "",
		} {
			c, input := s.BatchCaller(base, "Authorization", "Bearer key"), fixture.PromptLines("one", "bad", "two")
			file := c.File(input)
			created := fixture.OKJSON[batchwire.Batch](t, c.Do("POST /batches?api-version=1", fixture.CreationOf(file, `, "metadata": {"a": "b"}`),
				"Accept-Encoding", "br", "Idempotency-Key", base, "Prefer", "wait=1", "X-Request-Id", "1", "User-Agent", "sdk", "Openai-Project", "p"))
			b := c.Await(created.ID)
			if b.RequestCounts != (batchwire.Counts{Total: 3, Completed: 2, Failed: 1}) || b.Metadata["a"] != "b" || b.CompletionWindow != "24h" {
				t.Fatalf("%s: the batch is %+v", base, b)
			}
			q := s.Target.Requests()[len(s.Target.Requests())-1]
			q.Header.Del("Content-Length")
			headers := http.Header{"Authorization": {"Bearer key"}, "Content-Type": {"application/json"}, "Openai-Project": {"p"}, "User-Agent": {"sdk"}}
			if q.Path != want+"/chat/completions?api-version=1" || !reflect.DeepEqual(q.Header, headers) {
				t.Errorf("%s: the target got %s %v", base, q.Path, q.Header)
			}
			if again := fixture.OKJSON[batchwire.Batch](t, c.Do("POST /batches?api-version=1", fixture.CreationOf(file, `, "metadata": {"a": "b"}`),
				"Idempotency-Key", base)); again.ID != b.ID {
				t.Errorf("%s: the same idempotency key has created another batch", base)
			}
			c.Do("GET /files/"+file+"/content", "").Want(t, 200, input)
			c.Do("GET /files/"+*b.OutputFileID+"/content", "").Want(t, 200, `"custom_id":"two"`)
			c.Do("GET /files/"+*b.ErrorFileID+"/content", "").Want(t, 200, `"status_code":400`)
			if all := c.Do("GET /batches/"+b.ID+"/results", ""); strings.Count(all.Body, "\n") != 3 {
				t.Errorf("%s: the results are %s", base, all.Body)
			}
			c.Do("POST /batches/"+b.ID+"/cancel", "").Want(t, 409, `"type":"aquifer_error"`)
			c.Do("DELETE /batches/"+b.ID, "").Want(t, 200, `"object":"batch","deleted":true`)
			c.Do("DELETE /files/"+file, "").Want(t, 200, `"object":"file","deleted":true`)
			c.Do("GET /files/"+file+"/content", "").Want(t, 404, `"type":"aquifer_error"`)
		}
	}, fixture.LocalBatches, fixture.Takes(100, 10))
}

func TestBatchUsageHasOpenAIsDetails(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(200).With("Content-Type", "application/json").Body(`{"usage": {"prompt_tokens": 10, ` +
			`"prompt_tokens_details": {"input_tokens": 1, "cached_tokens": 4}, "completion_tokens_details": {"reasoning_tokens": 3}, "completion_tokens": 5}}`))
		c := s.BatchCaller("/via/api/v1")
		c.Do("GET /batches/"+c.Await(c.Create(c.File(fixture.PromptLines("a", "b"))).ID).ID, "").Want(t, 200, `"input_tokens":20,"output_tokens":10,`+
			`"total_tokens":30,"input_tokens_details":{"cached_tokens":8},"output_tokens_details":{"reasoning_tokens":6}`)
	}, fixture.LocalBatches)
}

func TestBatchAPILeavesOtherRequestsToTheProvider(t *testing.T) {
	large := strings.Repeat("training data\n", 20_000) // more than the node records in memory
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(func(nodetest.Request) nodetest.Reply { return nodetest.Text("from the provider") })
		for _, tt := range []struct{ line, body, header string }{
			{"POST /api/v1/files", fixture.FormOf("purpose", "fine-tune", "file", large), ""},
			{"POST /api/v1/files", fixture.FormOf("file", large, "purpose", "user_data"), ""},
			{"POST /api/v1/files", fixture.FormOf("file", "a document"), "Anthropic-Version"},
			{"GET /api/v1/files", "", "Anthropic-Version"},
			{"GET /api/v1/files?purpose=fine-tune", "", ""},
			{"GET /api/v1/files/file-abc123/content", "", ""},
			{"DELETE /api/v1/files/file-abc123", "", ""},
			{"POST /api/v1/batches", `{"input_file_id": "file-abc123", "completion_window": 7}`, ""},
			{"GET /api/v1/batches?after=batch_abc123", "", ""},
			{"POST /api/v1/batches/batch_67a1b2c3d4e5f60718293a4b5c6d7e8f/cancel", "", ""},
			{"POST /api/v1/messages/batches", "{}", ""},
			{"GET /api/v1/vector_stores/vs_1/files", "", ""},
			{"GET /api/v1beta/files", "", ""},
			{"POST /plain/v1/files", fixture.FormOf("purpose", "batch", "file", fixture.PromptLines("a")), ""},
			{"GET /plain/v1/batches", "", ""},
		} {
			headers := []string{"Content-Type", fixture.FormType}
			if tt.header != "" {
				headers = append(headers, tt.header, "1")
			}
			s.BatchCaller("/via").Do(tt.line, tt.body, headers...).Want(t, 200, "from the provider")
			if q := s.Target.Requests()[len(s.Target.Requests())-1]; !strings.HasSuffix(tt.line, q.Path) || string(q.Body) != tt.body {
				t.Errorf("%s: the provider got %s with %d of %d bytes", tt.line, q.Path, len(q.Body), len(tt.body))
			}
		}
		s.BatchCaller("/via/api/v1").Do("GET /files", "").Want(t, 200, `"data":[],"first_id":null,"last_id":null,"has_more":false`)
	}, fixture.LocalBatches, fixture.Takes(100, 10))
}

func TestBatchAPIRejectsBadRequests(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		c, line := s.BatchCaller("/via/api/v1"), fixture.PromptLines("a")
		file := c.File(line)
		c.Upload("file", line).Want(t, 400, `purpose must be \"batch\", got \"\"`)
		c.Upload("purpose", "batch").Want(t, 400, "file is required")
		c.Upload("purpose", "batch", "file", line, "file", line).Want(t, 400, "only once")
		c.Upload("purpose", "batch", "file", line, "expires_after[seconds]", "3600").Want(t, 400, "expires_after.anchor must be")
		c.Upload("purpose", "batch", "expires_after[anchor]", "created_at", "expires_after[seconds]", "60", "file", line).Want(t, 400, "from 3600 to 2592000")
		c.Do("POST /files", line).Want(t, 400, "Content-Type must be multipart/form-data")
		cut := strings.TrimSuffix(fixture.FormOf("purpose", "batch", "file", line), "\r\n--BOUNDARY--\r\n")
		c.Do("POST /files", cut, "Content-Type", fixture.FormType).Want(t, 400, "unexpected EOF")
		var pairs []string
		for i := range 17 {
			pairs = append(pairs, fmt.Sprintf(`"%d": ""`, i))
		}
		for _, tt := range [][2]string{
			{"[]", "must be a JSON object"},
			{"{}", "input_file_id is required"},
			{strings.Replace(fixture.CreationOf(file, ""), "/v1/chat", "/v1/../chat", 1), "endpoint must be"},
			{strings.Replace(fixture.CreationOf(file, ""), "24h", "721h", 1), "completion_window must be"},
			{fixture.CreationOf(file, `, "metadata": {"n": 1}`), "metadata.n must be a string"},
			{fixture.CreationOf(file, `, "metadata": {`+strings.Join(pairs, ",")+`}`), "at most 16 keys, got 17"},
			{fixture.CreationOf(file, `, "metadata": {"`+strings.Repeat("é", 65)+`": ""}`), "at most 64 characters, got 65"},
			{fixture.CreationOf(file, `, "metadata": {"n": "`+strings.Repeat("é", 513)+`"}`), "at most 512 characters, got 513"},
			{fixture.CreationOf(file, `, "output_expires_after": {"anchor": "created_at"}`), "output_expires_after.seconds must be"},
		} {
			c.Do("POST /batches", tt[0]).Want(t, 400, tt[1])
		}
		c.Do("GET /batches?limit=101", "").Want(t, 400, "from 1 to 100")
		c.Do("GET /files?order=up", "").Want(t, 400, "asc or desc")
		c.Do("PUT /files/"+file, "").Want(t, 404, "no operation PUT")
		reserved := s.BatchCaller("/via/plain/v1/_aquifer")
		reserved.Upload("purpose", "fine-tune", "file", line).Want(t, 400, "purpose must be")
		reserved.Do("GET /batches/batch_abc123", "").Want(t, 404, "aquifer_error")
		s.BatchCaller("/via/plain/../_aquifer").Do("GET /files", "").Want(t, 400, "segment")
		if ids, _ := c.List("/files"); !slices.Equal(ids, []string{file}) {
			t.Errorf("the node has kept %v", ids)
		}
		s.WantTargetRequests(0)
	}, fixture.LocalBatches)
}

// postForm starts an upload whose body the test writes. A length of -1 makes it chunked.
func postForm(s *fixture.Stage, length int64, write func(body io.Writer)) (status int, text string) {
	s.T.Helper()
	r, w := io.Pipe()
	defer r.Close()
	go write(w)
	req, _ := http.NewRequestWithContext(s.T.Context(), http.MethodPost, s.Node.URL()+"/via/api/v1/files", r)
	req.ContentLength, req.Header["Content-Type"] = length, []string{fixture.FormType}
	resp, err := s.Transport("caller.test").RoundTrip(req)
	if err != nil {
		s.T.Fatal(err)
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	return resp.StatusCode, string(body)
}

func TestUploadHasItsOwnLimits(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		content := strings.Repeat(fixture.PromptLines(strings.Repeat("x", 400)), 1300) // past the route's max_body
		for _, form := range []string{
			fixture.FormOf("file", content, "purpose", "batch", "expires_after[anchor]", "created_at", "expires_after[seconds]", "7200"),
			fixture.FormOf("purpose", "batch", "expires_after[anchor]", "created_at", "expires_after[seconds]", "7200", "file", content),
		} {
			_, text := postForm(s, -1, func(body io.Writer) {
				for chunk := range slices.Chunk([]byte(form), 256<<10) {
					time.Sleep(30 * time.Second)
					_, _ = body.Write(chunk)
				}
				_ = body.(io.Closer).Close()
			})
			var f batchwire.File
			if _ = json.Unmarshal([]byte(text), &f); f.Bytes != int64(len(content)) || f.Filename != "in.jsonl" || f.ExpiresAt != f.CreatedAt+7200 {
				t.Fatalf("a slow upload got %s", text)
			}
			s.BatchCaller("/via/api/v1").Do("GET /files/"+f.ID+"/content", "").Want(t, 200, content)
		}
		stall := func(body io.Writer) {
			_, _ = io.WriteString(body, fixture.FormOf("purpose", "batch", "file", content)[:10_000])
		}
		start := time.Now()
		if status, text := postForm(s, 2*batchwire.MaxFileBytes, stall); status != 413 || time.Since(start) > time.Second {
			t.Errorf("an upload past the limit got %d %s after %v", status, text, time.Since(start))
		}
		if status, text := postForm(s, -1, stall); status != 400 || !strings.Contains(text, "a minute or faster") {
			t.Errorf("a stalled upload got %d %s", status, text)
		}
	}, fixture.LocalBatches)
}

func TestBatchAPIPaginates(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		c := s.BatchCaller("/via/api/v1")
		var files, batches []string
		for range 3 {
			files = append(files, c.File(fixture.PromptLines("a")))
		}
		wantPage := func(path string, wantMore bool, want ...string) {
			t.Helper()
			if got, more := c.List(path); !slices.Equal(got, want) || more != wantMore {
				t.Errorf("%s: got %v and %t, want %v and %t", path, got, more, want, wantMore)
			}
		}
		wantPage("/files?limit=2", true, files[2], files[1])
		wantPage("/files?order=asc&limit=2&after="+files[0], false, files[1], files[2])
		c.Do("DELETE /files/"+files[1], "").Want(t, 200, "")
		wantPage("/files?after="+files[1], false, files[0])
		for range 3 {
			batches = append(batches, c.Await(c.Create(files[0]).ID).ID)
		}
		wantPage("/files?purpose=batch", false, files[2], files[0])
		outputs, _ := c.List("/files?purpose=batch_output")
		wantPage("/files", false, append(outputs, files[2], files[0])...)
		wantPage("/batches?limit=1&after="+batches[2], true, batches[1])
		c.Base = ""
		wantPage("/batches?status=completed&route=api&after="+batches[1], false, batches[0])
		wantPage("/batches?status=failed", false)
	}, fixture.LocalBatches)
}

func TestBatchAPIFollowsAReload(t *testing.T) {
	path := filepath.Join(t.TempDir(), "routes.yaml")
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("from the provider"))
		for _, step := range [][2]string{{"local", `"data":[]`}, {"provider", "from the provider"}} {
			s.LoadYAML(path, "routes: {api: {url: 'http://target.test', batches: "+step[0]+"}}")
			s.BatchCaller("/via/api/v1").Do("GET /batches", "").Want(t, 200, step[1])
		}
	}, func(c *node.Config) { c.ConfigPath = path })
}
