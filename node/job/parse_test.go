package job_test

import (
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/job"
)

const sampleJob = `{"user_id":"42","idempotent_key":"123456789012345678901234","method":"POST","url":"http://api.example/",
"headers":{"X-Count":"3","X-Dry":"true"},"max_retries":3,"execute_before":1800000000000}`

func TestSpellingsOfOneJob(t *testing.T) {
	want := decode(t, sampleJob)
	for name, variant := range map[string]string{
		"byte order mark":         "\ufeff" + sampleJob,
		"CRLF":                    strings.ReplaceAll(sampleJob, "\n", "\r\n") + "\r\n",
		"integer as user":         strings.Replace(sampleJob, `"42"`, `42`, 1),
		"float as user":           strings.Replace(sampleJob, `"42"`, `42.0`, 1),
		"huge integer as key":     strings.Replace(sampleJob, `"123456789012345678901234"`, `123456789012345678901234`, 1),
		"number as header value":  strings.Replace(sampleJob, `"3"`, `3`, 1),
		"boolean as header value": strings.Replace(sampleJob, `"true"`, `true`, 1),
		"float as integer":        strings.Replace(sampleJob, `:3,`, `:3.0,`, 1),
		"integer in a string":     strings.Replace(sampleJob, `:3,`, `:"3",`, 1),
		"exponent":                strings.Replace(sampleJob, `1800000000000`, `1.8e12`, 1),
	} {
		if got := decode(t, variant); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, want %+v", name, got, want)
		}
	}
}

func TestRejectionsNameTheCause(t *testing.T) {
	for body, want := range map[string]string{
		"\xff\xfe{\x00}\x00":                           "must be encoded as UTF-8, got UTF-16",
		"\x00{\x00}":                                   "got UTF-16",
		`{"delay_ms":"1,000"}`:                         `delay_ms must be an integer of 64 bits, got "1,000"`,
		`{"cost":"NaN"}`:                               `cost must be a number from 0.001 to 1000000000, got "NaN"`,
		`{"user_id":1.5}`:                              "user_id must be a string or an integer, got 1.5",
		`{"idempotent_key":1e300}`:                     "idempotent_key must be a string or an integer, got 1e300",
		`{"body":7}`:                                   "body must be a string, an object or an array, got 7",
		`{"body":{},"body":[]}`:                        "duplicate name at /body",
		`{"headers":{"A":1,"A":2}}`:                    "duplicate name at /headers/A",
		valid(form{"webhook_max_retries": 101}):        "webhook_max_retries must be between -1 and 100, got 101",
		valid(form{"body": form{}, "body_base64": ""}): "exclude each other",
	} {
		_, err := job.Decode([]byte(body), job.Hints{}, job.Rules{})
		wantInvalid(t, err, want)
	}
}

func TestJSONBodyIsSentByteForByte(t *testing.T) {
	const request = `{"user_id":"u","idempotent_key":"k","method":"POST","url":"http://a/","direct_only":true,"headers":%s,"body": %s }`
	for _, body := range []string{`{ "zebra":1,"alpha":1.0,"n":12345678901234567890,"k":1,"k":"\u003c" }`, "[\n\t1,\n\t2\n]"} {
		for headers, want := range map[string]string{`{}`: "application/json", `{"content-type":"application/x-ndjson"}`: "application/x-ndjson"} {
			text := fmt.Sprintf(request, headers, body)
			forwarded, err := job.WithoutDirectOnly([]byte(text))
			if err != nil {
				t.Fatal(err)
			}
			for _, r := range []*job.Request{decode(t, text), decode(t, string(forwarded))} {
				if contentType, _ := r.Header("Content-Type"); string(r.Body) != body || contentType != want || len(r.Headers) != 1 {
					t.Errorf("got %s with %v, want %s as %s", r.Body, r.Headers, body, want)
				}
			}
		}
	}
}

func warningsOf(t *testing.T, body string) []string {
	t.Helper()
	d, err := job.Parse([]byte(body), job.Hints{})
	if err != nil {
		t.Fatal(err)
	}
	return d.Warnings()
}

func TestWarningsNameTheIntendedField(t *testing.T) {
	for name, meant := range map[string]string{
		"Body": "body", "payload": "body", "maxRetries": "max_retries", "userId": "user_id", "idempotency_key": "idempotent_key",
		"webhookUrl": "webhook_url", "callback_url": "webhook_url", "header": "headers", "URL": "url", "timeout": "timeout_ms",
		"execute_at": "execute_after", "delay": "delay_ms", "colour": "",
	} {
		want := fmt.Sprintf("unknown field %q was ignored", name)
		if meant != "" {
			want += fmt.Sprintf("; did you mean %q?", meant)
		}
		if got := warningsOf(t, valid(form{name: 1})); !slices.Equal(got, []string{want}) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	if got := warningsOf(t, valid(form{"execute_before": 1800000000})); len(got) != 1 || !strings.Contains(got[0], "milliseconds") {
		t.Errorf("execute_before in seconds: got %q", got)
	}
}

func TestFieldOfAnotherQueueIsRejectedUnlessOursIsThere(t *testing.T) {
	for members, want := range map[string]string{
		`"payload":{}`:                            `"payload" is not a field of a job, and would be ignored; use body`,
		`"DelaySeconds":3600`:                     "use delay_ms",
		`"run_at":"2027-01-01"`:                   "use execute_after",
		`"MessageGroupId":"7"`:                    "use order_key",
		`"callback_url":"http://a.test/"`:         "use webhook_url",
		`"payload":"x","body":""`:                 "",
		`"data":"x","body_base64":"eA=="`:         "",
		`"delay":5,"execute_after":1800000000000`: "",
		`"delay_seconds":0,"payload":null`:        "",
		`"post_id":7,"content":"x"`:               "",
	} {
		text := `{"user_id":"u","idempotent_key":"k","method":"POST","url":"http://a.test/",` + members + `}`
		_, err := job.Decode([]byte(text), job.Hints{}, job.Rules{})
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", members, err, want)
		}
	}
}

func TestJSONTextWithoutAContentTypeGetsAWarning(t *testing.T) {
	for request, want := range map[string]bool{
		`{"body":"{\"a\":1}"}`: true,
		`{"body":" [1]\n"}`:    true,
		`{"body":{"a":1}}`:     false,
		`{"body":"[INFO] up"}`: false,
		`{"body":"12"}`:        false,
		`{"body":"{}","headers":{"content-type":"text/plain"}}`: false,
	} {
		if got := warningsOf(t, request); strings.Contains(fmt.Sprint(got), "Content-Type") != want {
			t.Errorf("%s: got %q", request, got)
		}
	}
}

func TestKnownFieldsGetNoWarning(t *testing.T) {
	for _, name := range job.FieldNames() {
		if d, err := job.Parse(fmt.Appendf(nil, `{%q:"1800000000000"}`, name), job.Hints{}); err == nil && len(d.Warnings()) > 0 {
			t.Errorf("%s: %q", name, d.Warnings())
		}
	}
}

func TestWarningsFitIntoHeaders(t *testing.T) {
	fields := form{}
	for i := range 500 {
		fields[fmt.Sprint(i, "\r\né", strings.Repeat("x", 200))] = 1
	}
	got := warningsOf(t, valid(fields))
	all := strings.Join(got, "")
	if len(all) > 2000 || strings.ContainsAny(all, "\r\né") || got[len(got)-1] != "490 more unknown fields were ignored" {
		t.Errorf("got %q", got)
	}
}

func TestResponseHeadersKeepTheSmallOnesWithinTheLimit(t *testing.T) {
	got := job.NewResponseHeaders(http.Header{
		"Content-Security-Policy": {strings.Repeat("p", 5000)}, "Link": {strings.Repeat("l", 4000)},
		"Location": {"/next"}, "X-Name": {"caf\xe9"},
	})
	if len(got) > job.MaxResponseHeaderBytes || got.Get("Location") != "/next" || got.Get("Link") == "" || got.Get("X-Name") != "café" {
		t.Errorf("got %d bytes: %.100q", len(got), got)
	}
}
