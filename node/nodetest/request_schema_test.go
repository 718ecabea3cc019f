package nodetest_test

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func validatesSchemas(c *node.Config) { c.Signing.SchemaValidation = true }

// schemaOfType returns metadata that requires a body of one JSON type at /work and at /. The type is also the hash.
func schemaOfType(name string) nodetest.Reply {
	return nodetest.Text(fmt.Sprintf(`{"schema_hash":%q,"request_schemas":{"POST /work":{"type":%[1]q},"POST /":{"type":%[1]q}}}`, name))
}

// wantSchemaVerdict submits a job with a body, and checks whether the node accepts it.
func (s *stage) wantSchemaVerdict(body string, accepted bool, edit ...func(*client.Submission)) {
	s.t.Helper()
	sub := s.submission(edit...)
	sub.Body = []byte(body)
	_, err := s.node.Client().Submit(s.t.Context(), sub)
	if f, _ := errors.AsType[*fault.Error](err); (err == nil) != accepted || err != nil && (f == nil || f.Schema == nil) {
		s.t.Errorf("%s %s with %q: got %v", sub.Method, sub.URL, body, err)
	}
}

func TestBodyThatBreaksTheSchemaGets422(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.AnswerL8(always(schemaOfType("object")))
		for _, path := range []string{"/jobs", "/proxy"} {
			status, _, body := s.send("POST", path, strings.NewReader(
				`{"user_id":"user","idempotent_key":"k","method":"post","url":"http://target.test/work?q=1","body":[]}`), nil)
			const want = `{"error":"body does not match the schema of POST /work: at '': got array, want object",` +
				`"schema_route":"POST /work","schema_hash":"object","schema_errors":["at '': got array, want object"]}`
			if status != 422 || strings.TrimSpace(body) != want {
				t.Errorf("%s: got %d %s", path, status, body)
			}
		}
		sameKey := func(sub *client.Submission) { sub.IdempotentKey = "k" }
		s.wantSchemaVerdict("{}", true, sameKey) // the rejections left the key free
		s.wantSchemaVerdict("[]", true, sameKey) // a duplicate is not checked
		s.wantSchemaVerdict("text", false)
		s.wantSchemaVerdict("[]", false, to(s.target.URL("")))
		s.wantSchemaVerdict("[]", true, to(s.target.URL("/work/")))
		s.wantSchemaVerdict("[]", true, func(sub *client.Submission) { sub.Method = "PUT" })
		s.node.WaitIdle()
		if n := len(s.target.Requests()); n != 3 {
			t.Errorf("the target got %d requests", n)
		}
		s.wantProbes(s.target, 1)
	}, validatesSchemas)
}

func TestSchemasAreNotFetchedByDefault(t *testing.T) {
	play(t, func(_ *testing.T, s *stage) {
		s.target.AnswerL8(always(schemaOfType("object")))
		s.wantSchemaVerdict("[]", true)
		s.node.WaitIdle()
		s.wantProbes(s.target, 0)
	})
}

func TestSchemaCacheLifetimes(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.AnswerL8(always(nodetest.Hang()))
		var wg sync.WaitGroup
		start := time.Now()
		for range 5 {
			sub := s.submission()
			wg.Go(func() {
				if _, err := s.node.Client().Submit(t.Context(), sub); err != nil || time.Since(start) > 6*time.Second {
					t.Errorf("after %v: %v", time.Since(start), err)
				}
			})
		}
		wg.Wait()
		s.target.AnswerL8(always(schemaOfType("object")))
		<-time.After(59 * time.Second)
		s.wantSchemaVerdict("[]", true)
		<-time.After(time.Second)
		s.wantSchemaVerdict("[]", false)
		s.target.AnswerL8(always(schemaOfType("array")))
		<-time.After(599 * time.Second)
		s.wantSchemaVerdict("[]", false)
		<-time.After(time.Second)
		s.wantSchemaVerdict("[]", true)
		s.wantProbes(s.target, 3)
	}, validatesSchemas)
}

func TestNewSchemaHashDropsSchemasAndTrust(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.writeTrustFile(trustFile(""))
		s.receiver.AnswerL8(always(schemaOfType("object")))
		s.receiver.Reply(nodetest.Status(200).With("X-Aqueduct-Schema-Hash", "array"))
		work := to(s.receiver.URL("/work"))
		s.wantSchemaVerdict("{}", true, work)
		s.receiver.AnswerL8(always(schemaOfType("array")))
		for _, dropped := range []bool{false, true} { // the first response comes too soon after the fetch
			s.node.WaitIdle()
			s.wantSchemaVerdict("[]", dropped, work)
			if _, err := s.node.Disk.FS().Stat(receiverTrustFile); (err != nil) != dropped {
				t.Errorf("the trust file: %v", err)
			}
			<-time.After(11 * time.Second)
			s.wantSchemaVerdict("{}", !dropped, work)
		}
	}, validatesSchemas)
}
