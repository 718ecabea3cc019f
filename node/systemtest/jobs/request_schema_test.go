package jobs_test

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// schemaOfType returns metadata that requires a body of one JSON type at /work and at /. The type is also the hash.
func schemaOfType(name string) nodetest.Reply {
	return nodetest.Text(fmt.Sprintf(`{"schema_hash":%q,"request_schemas":{"POST /work":{"type":%[1]q},"POST /":{"type":%[1]q}}}`, name))
}

// wantSchemaVerdict submits a job with a body, and checks whether the node accepts it.
func wantSchemaVerdict(s *fixture.Stage, body string, accepted bool, edit ...func(*client.Submission)) {
	s.T.Helper()
	sub := s.Submission(edit...)
	sub.Body = []byte(body)
	_, err := s.Node.Client().Submit(s.T.Context(), sub)
	if f, _ := errors.AsType[*fault.Error](err); (err == nil) != accepted || err != nil && (f == nil || f.Schema == nil) {
		s.T.Errorf("%s %s with %q: got %v", sub.Method, sub.URL, body, err)
	}
}

func TestBodyThatBreaksTheSchemaGets422(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.AnswerL8(always(schemaOfType("object")))
		for _, path := range []string{"/jobs", "/proxy"} {
			status, _, body := s.Send("POST", path, strings.NewReader(
				`{"user_id":"user","idempotent_key":"k","method":"post","url":"http://target.test/work?q=1","body":[]}`), nil)
			const want = `{"error":"body does not match the schema of POST /work: at '': got array, want object",` +
				`"schema_route":"POST /work","schema_hash":"object","schema_errors":["at '': got array, want object"]}`
			if status != 422 || strings.TrimSpace(body) != want {
				t.Errorf("%s: got %d %s", path, status, body)
			}
		}
		sameKey := func(sub *client.Submission) { sub.IdempotentKey = "k" }
		wantSchemaVerdict(s, "{}", true, sameKey) // the rejections left the key free
		wantSchemaVerdict(s, "[]", true, sameKey) // a duplicate is not checked
		wantSchemaVerdict(s, "text", false)
		wantSchemaVerdict(s, "[]", false, fixture.To(s.Target.URL("")))
		wantSchemaVerdict(s, "[]", true, fixture.To(s.Target.URL("/work/")))
		wantSchemaVerdict(s, "[]", true, func(sub *client.Submission) { sub.Method = "PUT" })
		s.Node.WaitIdle()
		if n := len(s.Target.Requests()); n != 3 {
			t.Errorf("the target got %d requests", n)
		}
		wantProbes(s, s.Target, 1)
	}, fixture.ValidatesSchemas)
}

func TestSchemasAreNotFetchedByDefault(t *testing.T) {
	fixture.Play(t, func(_ *testing.T, s *fixture.Stage) {
		s.Target.AnswerL8(always(schemaOfType("object")))
		wantSchemaVerdict(s, "[]", true)
		s.Node.WaitIdle()
		wantProbes(s, s.Target, 0)
	})
}

func TestSchemaCacheLifetimes(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.AnswerL8(always(nodetest.Hang()))
		var wg sync.WaitGroup
		start := time.Now()
		for range 5 {
			sub := s.Submission()
			wg.Go(func() {
				if _, err := s.Node.Client().Submit(t.Context(), sub); err != nil || time.Since(start) > 6*time.Second {
					t.Errorf("after %v: %v", time.Since(start), err)
				}
			})
		}
		wg.Wait()
		s.Target.AnswerL8(always(schemaOfType("object")))
		<-time.After(59 * time.Second)
		wantSchemaVerdict(s, "[]", true)
		<-time.After(time.Second)
		wantSchemaVerdict(s, "[]", false)
		s.Target.AnswerL8(always(schemaOfType("array")))
		<-time.After(599 * time.Second)
		wantSchemaVerdict(s, "[]", false)
		<-time.After(time.Second)
		wantSchemaVerdict(s, "[]", true)
		wantProbes(s, s.Target, 3)
	}, fixture.ValidatesSchemas)
}

func TestNewSchemaHashDropsSchemasAndTrust(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		writeTrustFile(s, trustFile(""))
		s.Receiver.AnswerL8(always(schemaOfType("object")))
		s.Receiver.Reply(nodetest.Status(200).With("X-Aqueduct-Schema-Hash", "array"))
		work := fixture.To(s.Receiver.URL("/work"))
		wantSchemaVerdict(s, "{}", true, work)
		s.Receiver.AnswerL8(always(schemaOfType("array")))
		for _, dropped := range []bool{false, true} { // the first response comes too soon after the fetch
			s.Node.WaitIdle()
			wantSchemaVerdict(s, "[]", dropped, work)
			if _, err := s.Node.Disk.FS().Stat(receiverTrustFile); (err != nil) != dropped {
				t.Errorf("the trust file: %v", err)
			}
			<-time.After(11 * time.Second)
			wantSchemaVerdict(s, "{}", !dropped, work)
		}
	}, fixture.ValidatesSchemas)
}
