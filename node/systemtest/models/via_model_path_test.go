package models_test

import (
	"testing"

	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// vLLM and SGLang name a model by the path from which they have loaded it.
func TestViaRetriesARejectionOfAModelThatIsNamedByAPath(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		defer fixture.StartServer(t, s.Fleet, "llm.test", firstThen(streamOf(limitEvent), streamOf(tokenEvent)))()
		s.AskModel("/models/llama").Want(t, 200, tokenEvent)
		wantRouteCounts(s, 0, 1)
	}, routeToStream)
}
