package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// busyNode simulates POST /jobs/batch at a node that accepts 100 new jobs every 3 seconds, in batches of at most 400.
type busyNode struct {
	start time.Time
	known map[string]bool
	// failAt is the number of jobs after which the node fails once.
	failAt int
}

func (n *busyNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var batch struct{ Jobs []client.Submission }
	if err := json.NewDecoder(r.Body).Decode(&batch); err != nil || len(batch.Jobs) > 400 {
		http.Error(w, `{"error":"too large"}`, http.StatusRequestEntityTooLarge)
		return
	}
	var results []string
	for _, j := range batch.Jobs {
		key := j.IdempotentKey
		switch room := 100 * (1 + int(time.Since(n.start)/(3*time.Second))); {
		case len(n.known) == n.failAt:
			n.failAt = -1
			http.Error(w, `{"error":"internal error"}`, http.StatusInternalServerError)
			return
		case n.known[key]:
			results = append(results, fmt.Sprintf(`{"http_status":200,"response":{"job_id":%q,"duplicate":true}}`, key))
		case len(n.known) >= room:
			results = append(results, `{"http_status":429,"retry_after_seconds":3,"response":{"error":"backlog","limit_reason":"upstream_queue"}}`)
		default:
			n.known[key] = true
			results = append(results, fmt.Sprintf(`{"http_status":201,"response":{"job_id":%q}}`, key))
		}
	}
	_, _ = fmt.Fprintf(w, `{"results":[%s]}`, strings.Join(results, ","))
}

func TestFileSubmissionWaitsSplitsAndResumes(t *testing.T) {
	const lines = 1200
	var file strings.Builder
	for i := range lines {
		fmt.Fprintf(&file, `{"user_id":"u","idempotent_key":"%d","method":"GET","url":"http://target.test/"}`+"\n", i+1)
	}
	synctest.Test(t, func(t *testing.T) {
		node := &busyNode{start: time.Now(), known: map[string]bool{}, failAt: 1150}
		c, err := client.New("http://node.test", client.InProcess(node))
		if err != nil {
			t.Fatal(err)
		}
		var stdout, stderr strings.Builder
		submit := func(from int) (*fileSubmitter, error) {
			f := &fileSubmitter{submitCommand: &submitCommand{FromLine: from}, process: &process{stdout: &stdout, stderr: &stderr}, node: c}
			f.file, _ = openJobFile(bufio.NewReader(strings.NewReader(file.String())))
			err := f.submitLines()
			return f, err
		}
		first, err := submit(0)
		if err == nil || first.nextLine != 1101 {
			t.Fatalf("the first run stopped at line %d with %v", first.nextLine, err)
		}
		for _, advice := range []string{"targets limit target.test --rps N --max-concurrent N", "AQUIFER_MAX_PENDING_PER_UPSTREAM"} {
			if strings.Count(stderr.String(), advice) != 1 {
				t.Errorf("want %q once in:\n%s", advice, &stderr)
			}
		}
		second, err := submit(first.nextLine)
		if err != nil || second.duplicates != 50 || second.accepted != 50 || len(node.known) != lines {
			t.Errorf("the second run: %+v, %v; the node has %d jobs", second, err, len(node.known))
		}
		if got := strings.Count(stdout.String(), "\n"); got != lines || !strings.Contains(stderr.String(), "waiting 3s: backlog") {
			t.Errorf("%d IDs were printed, with this progress:\n%s", got, &stderr)
		}
		if took := time.Since(node.start); took != 33*time.Second {
			t.Errorf("the jobs took %v, want 11 waits of 3 s", took)
		}
	})
}

func TestJobFileForms(t *testing.T) {
	const a, b = `{"user_id":"u","idempotent_key":"a","method":"GET","url":"http://target.test/","max_retries":"2"}`,
		`{"user_id":"u","idempotent_key":"b","method":"POST","url":"http://target.test/","body":[1],"cost":"1.5"}`
	indented := strings.NewReplacer(`{`, "{\r\n  ", `,`, ",\r\n  ", `}`, "\r\n}\r\n")
	for name, c := range map[string]struct{ file, want string }{
		"lines":            {"\ufeff" + a + "\r\n\r\n" + b, "1\ta\n3\tb\n"},
		"array":            {"[" + a + "," + b + "]", "1\ta\n2\tb\n"},
		"indented array":   {"\ufeff\n" + indented.Replace("["+a+","+b+"]\n"), "1\ta\n2\tb\n"},
		"indented objects": {indented.Replace(a + b), "1\ta\n2\tb\n"},
		"invalid element":  {"[[]," + b + "]", "job 1: invalid json: the body must be an object, got [\n2\tb\n"},
		"truncated array":  {"[" + a + ",", "--file: job 2: "},
		"UTF-16":           {"\xff\xfe" + strings.Join(strings.Split(a, ""), "\x00") + "\x00", "1\ta\n"},
		"Windows-1252":     {"{\"user_id\":\"Jos\xe9\"}\n" + b, "line 1: the job has bytes that are not UTF-8; save in as UTF-8\n2\tb\n"},
		"wrapped array":    {`{"jobs": [` + a + ",\r" + b + "]}", "1\ta\n2\tb\n"},
	} {
		node, err := client.New("http://node.test", client.InProcess(&busyNode{start: time.Now(), known: map[string]bool{}, failAt: -1}))
		if err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		f := &fileSubmitter{submitCommand: &submitCommand{File: "in"}, process: &process{stdout: &out, stderr: &out}, node: node}
		if f.file, err = openJobFile(bufio.NewReader(strings.NewReader(c.file))); err == nil {
			err = f.submitLines()
		}
		if got := fmt.Sprint(&out, err); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// flakyNode simulates POST /jobs/batch for single jobs. It rejects the first job once with status.
type flakyNode struct {
	status   int
	accepted []string
}

func (n *flakyNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var batch struct{ Jobs []client.Submission }
	switch err := json.NewDecoder(r.Body).Decode(&batch); {
	case err != nil || len(batch.Jobs) > 1:
		http.Error(w, `{"error":"too large"}`, http.StatusRequestEntityTooLarge)
	case n.status != 0:
		_, _ = fmt.Fprintf(w, `{"results":[{"http_status":%d,"response":{"error":"rejected"}}]}`, n.status)
		n.status = 0
	default:
		n.accepted = append(n.accepted, batch.Jobs[0].IdempotentKey)
		_, _ = fmt.Fprint(w, `{"results":[{"http_status":201,"response":{"job_id":"7"}}]}`)
	}
}

func TestFileSubmissionKeepsTheOrderOfAKey(t *testing.T) {
	testSecondLineWaitsForTheFirst(t, `"order_key":"k"`, `"order_key":"k"`)
}

func TestFileSubmissionSendsAMemberBeforeTheJobAfterItsGroup(t *testing.T) {
	testSecondLineWaitsForTheFirst(t, `"group":"g"`, `"after":"g"`)
}

func testSecondLineWaitsForTheFirst(t *testing.T, first, second string) {
	const common = `"user_id":"u","method":"GET",`
	file := jobLine("a", common+first) + jobLine("b", common+second)
	for status, want := range map[int][]string{429: {"a", "b"}, 504: {"a", "b"}, 400: {}, 500: nil} {
		synctest.Test(t, func(t *testing.T) {
			node := &flakyNode{status: status}
			c, err := client.New("http://node.test", client.InProcess(node))
			if err != nil {
				t.Fatal(err)
			}
			var out strings.Builder
			f := &fileSubmitter{submitCommand: &submitCommand{}, process: &process{stdout: &out, stderr: &out}, node: c}
			f.file, _ = openJobFile(bufio.NewReader(strings.NewReader(file)))
			err = f.submitLines()
			if stopped := err != nil; stopped != (want == nil) || !slices.Equal(node.accepted, want) {
				t.Errorf("after a %d: accepted %q with error %v, want %q", status, node.accepted, err, want)
			}
		})
	}
}

func TestFileSubmissionGoesOnAfterAJobThatIsGone(t *testing.T) {
	c, err := client.New("http://node.test", client.InProcess(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = fmt.Fprint(w, `{"results":[{"http_status":200,"response":{"job_id":"a","status":"completed","job_gone":true}}]}`)
	})))
	if err != nil {
		t.Fatal(err)
	}
	var stdout, stderr strings.Builder
	p := &process{stdout: &stdout, stderr: &stderr}
	f := &fileSubmitter{submitCommand: &submitCommand{Wait: true}, process: p, node: c, results: newResultPrinter(c, p)}
	line := `{"user_id":"u","idempotent_key":"1","method":"GET","url":"http://target.test/"}` + "\n"
	f.file, _ = openJobFile(bufio.NewReader(strings.NewReader(line)))
	err = f.submitLines()
	if f.results.close(); err != nil || f.results.completed != 1 || !strings.Contains(stdout.String(), `"job_gone"`) {
		t.Errorf("got %v and %d completed jobs, with %s%s", err, f.results.completed, &stdout, &stderr)
	}
}

// submitTo submits the lines of in to a busyNode, and returns what the command has reported.
func submitTo(t *testing.T, node *busyNode, in io.Reader) string {
	t.Helper()
	c, _ := client.New("http://node.test", client.InProcess(node))
	var stderr strings.Builder
	f := &fileSubmitter{submitCommand: &submitCommand{}, process: &process{stdout: io.Discard, stderr: &stderr}, node: c}
	f.file, _ = openJobFile(bufio.NewReader(in))
	if err := f.submitLines(); err != nil {
		t.Error(err)
	}
	return stderr.String()
}

func jobLine(key, members string) string {
	return `{"idempotent_key":"` + key + `","url":"http://target.test/",` + members + "}\n"
}

func TestFileSubmissionSendsItsLinesWhileTheInputPauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := &busyNode{start: time.Now(), known: map[string]bool{}, failAt: -1}
		in, pipe := io.Pipe()
		go func() {
			defer pipe.Close()
			for i := range 6 {
				_, _ = io.WriteString(pipe, jobLine(fmt.Sprint(i), `"user_id":"u","method":"GET"`))
				if i%3 == 2 {
					if synctest.Sleep(time.Second); len(node.known) != i+1 {
						t.Errorf("the node has %d of %d jobs during a pause", len(node.known), i+1)
					}
				}
			}
		}()
		submitTo(t, node, in)
	})
}

func TestNoLineOvertakesAnInvalidOneWithItsOrderKey(t *testing.T) {
	const ada, bob = `"user_id":"ada","method":"PUT",`, `"user_id":"bob","method":"PUT",`
	file := jobLine("earlier", ada+`"order_key":"7"`) +
		jobLine("invalid", `"user_id":"ada","order_key":"7"`) +
		jobLine("later", ada+`"order_key":"7"`) +
		jobLine("other user", bob+`"order_key":"7"`) +
		jobLine("no JSON", `oops,`+ada+`"order_key": 8`) +
		jobLine("after it", ada+`"order_key":"8"`) +
		jobLine("other key", ada+`"order_key":"9"`)
	node := &busyNode{start: time.Now(), known: map[string]bool{}, failAt: -1}
	reported := submitTo(t, node, strings.NewReader(file))
	if got := slices.Sorted(maps.Keys(node.known)); !slices.Equal(got, []string{"earlier", "other key", "other user"}) {
		t.Errorf("the node got %q", got)
	}
	for _, want := range []string{"line 3: not submitted, because line 2 ", "line 6: not submitted, because line 5 "} {
		if !strings.Contains(reported, want) {
			t.Errorf("%q lacks %q", reported, want)
		}
	}
}

func TestNoStageIsSubmittedWithoutAnInvalidMember(t *testing.T) {
	const ada, bob = `"user_id":"ada","method":"PUT",`, `"user_id":"bob","method":"PUT",`
	file := jobLine("invalid", `"user_id":"ada","group":"q1","order_key":"k"`) +
		jobLine("sibling", ada+`"group":"q1"`) +
		jobLine("summary", ada+`"after":"q1","group":"q2"`) +
		jobLine("report", ada+`"after":"q2"`) +
		jobLine("other user", bob+`"after":"q1"`) +
		jobLine("next in order", ada+`"order_key":"k","group":"q3"`) +
		jobLine("after that", ada+`"after":"q3"`) +
		jobLine("no JSON", `oops,`+ada+`"group": "q4"`) +
		jobLine("after it", ada+`"after":"q4"`) +
		jobLine("other group", ada+`"after":"k"`)
	node := &busyNode{start: time.Now(), known: map[string]bool{}, failAt: -1}
	reported := submitTo(t, node, strings.NewReader(file))
	if got := slices.Sorted(maps.Keys(node.known)); !slices.Equal(got, []string{"other group", "other user", "sibling"}) {
		t.Errorf("the node got %q", got)
	}
	if want := `line 4: not submitted, because line 3 is in the group "q2"`; !strings.Contains(reported, want) {
		t.Errorf("%q lacks %q", reported, want)
	}
}
