package job_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/job"
)

func payment(edit func(*job.Request)) *job.Request {
	r := &job.Request{UserID: "ada", Method: "POST", URL: "https://pay.test/charges?v=1", Body: []byte(`{"amount":12}`)}
	edit(r)
	return r
}

func TestSpellingOfAJSONBodyMakesNoOtherJob(t *testing.T) {
	deep := strings.Repeat("[", 100) + strings.Repeat("]", 100)
	for _, c := range []struct {
		first, second string
		same          bool
	}{
		{`{"a":1,"b":{"x":[1,2],"y":null}}`, " {\n\"b\": {\"y\": null, \"x\": [1, 2]}, \"a\": 1}\n", true},
		{`"é/\n"`, `"\u00e9\/\u000a"`, true},
		{`[12,0,0.5,100]`, `[12.0,-0.0,5E-1,1e+2]`, true},
		{`9007199254740993`, `9007199254740992`, false},
		{`0.1`, `0.10000000000000001`, false},
		{`10`, `1`, false},
		{`-1`, `1`, false},
		{`1e99999999999`, `1e99999999998`, false},
		{`12`, `"12"`, false},
		{`[1,2]`, `[2,1]`, false},
		{`[[1],2]`, `[[1,2]]`, false},
		{`{"a":1,"a":2}`, `{"a":2,"a":1}`, false},
		{"{}\n{\"a\":1}", "{}\n{\"a\":2}", false},
		{`{"a":`, `{"a": `, false},
		{`[1}`, `[1]`, false},
		{`"\ud800"`, `"\ud801"`, false},
		{deep, deep + " ", false},
	} {
		first := payment(func(r *job.Request) { r.Body = []byte(c.first) })
		second := payment(func(r *job.Request) { r.Body = []byte(c.second) })
		if got := second.Repeats(first.Hashes()); got != c.same {
			t.Errorf("%.40q repeats %.40q: got %t", c.second, c.first, got)
		}
		first.Headers = []job.Header{{Name: "Content-Type", Value: "text/plain"}}
		if second.Headers = first.Headers; second.SameJob(first) {
			t.Errorf("as text, %.40q repeats %.40q", c.second, c.first)
		}
	}
}

func TestCredentialsAndTraceHeadersMakeNoOtherJob(t *testing.T) {
	for name, same := range map[string]bool{
		"Authorization": true, "x-api-key": true, "Cookie": true, "Stripe-Signature": true, "Traceparent": true,
		"X-B3-SpanId": true, "X-Request-ID": true, "?access_token": true, "?api-key": true, "?X-Amz-Signature": true,
		"Idempotency-Key": false, "PayPal-Request-Id": false, "Stripe-Account": false, "?key": false,
		"?page_token": false, "?code": false, "X-Routing-Key": false, "X-Object-Key": false, "Surrogate-Key": false,
		"x-ms-documentdb-partitionkey": false, "X-Device-Token": false, "X-Sync-Token": false, "X-Session-Id": false,
		"?signature_request_id": false, "?credential_id": false, "?access_key_id": false,
		"Ocp-Apim-Subscription-Key": true, "X-Auth-Key": true, "X-Vault-Token": true, "Private-Token": true,
		"X-Hub-Signature-256": true, "X-Amz-Security-Token": true, "?X-Amz-Credential": true,
	} {
		with := func(value string) *job.Request {
			return payment(func(r *job.Request) {
				if parameter, ok := strings.CutPrefix(name, "?"); ok {
					r.URL += "&" + parameter + "=" + value
				} else {
					r.Headers = []job.Header{{Name: name, Value: value}}
				}
			})
		}
		if got := with("second").SameJob(with("first")); got != same {
			t.Errorf("with another %s, the same job: got %t", name, got)
		}
	}
}

func TestHashesWithoutAFingerprintMatchOnlyAnExactRepeat(t *testing.T) {
	first := payment(func(*job.Request) {})
	spaced := payment(func(r *job.Request) { r.Body = []byte(`{"amount": 12}`) })
	if ofV0130 := (job.Hashes{Payload: first.Payload()}); !first.Repeats(ofV0130) || spaced.Repeats(ofV0130) {
		t.Error("the payload hash does not decide")
	}
}

// Stores, Valkey and peers hold these hashes.
func TestHashesOfARequestNeverChange(t *testing.T) {
	r := payment(func(r *job.Request) { r.Headers = []job.Header{{Name: "Authorization", Value: "Bearer first"}} })
	const want = "{9539d698aadbc38729dae0e2c95ca875 57f1b0e94349a138d8feb747ecb4a75f}"
	if got := fmt.Sprintf("%x", r.Hashes()); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
