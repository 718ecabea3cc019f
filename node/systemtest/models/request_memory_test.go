package models_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestViaInspectsACompressedCall(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		body := fixture.Compressed(`{"input":"`+strings.Repeat("word ", 100_000)+`","model":"last"}`, fixture.GzipWriter)
		c := s.StartViaRequest(http.MethodPost, "/via/api/embeddings", body, "Content-Encoding", "gzip").Want(t, 200, "")
		s.StartViaRequest(http.MethodGet, "/jobs/"+c.ID(), "").Want(t, 200, `"model":"last"`)
	}, fixture.Route(0))
}

func TestJobWithTooManyMembersIsRejectedWhileItIsParsed(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		var members strings.Builder
		for i := range 50_000 {
			fmt.Fprintf(&members, `"%d":0,`, i)
		}
		s.StartViaRequest(http.MethodPost, "/jobs", `{`+members.String()+`"url":""}`).Want(t, 400, "at / must have at most 2000 members")
		s.StartViaRequest(http.MethodPost, "/jobs", `{"headers":{`+members.String()+`"a":0}}`).Want(t, 400, "at /headers must have at most")
	})
}
