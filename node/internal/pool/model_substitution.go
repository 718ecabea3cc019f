package pool

import (
	"bytes"
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"io"
	"net/http"
	"path"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
	"github.com/aquifer-fleet/aquifer/internal/wire/sdkerror"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
)

// Many servers run their own model whatever name a call has. Their clients often send a made-up name, which is harmless while all
// members serve the same models. Otherwise the call may be meant for another member, and would get the wrong model's output with a 200.

// substitutes reports whether the member might run another model in place of the given one.
func (m *member) substitutes(model string) bool {
	if model == "" || m.models.checksNames {
		return false
	}
	hasLearnedList := m.learnsModels() && m.hasList()
	return hasLearnedList && !m.lists(model)
}

// serveSameModels reports whether the local members are known to have the same models. A member without a list is assumed to have
// those of another address of its URL.
func serveSameModels(members []*member) bool {
	at := slices.IndexFunc(members, func(m *member) bool { return m.learnsModels() && m.hasList() })
	if at < 0 {
		return false
	}
	first := &members[at].models
	return !slices.ContainsFunc(members, func(m *member) bool {
		switch {
		case !isLocal(m):
			return false
		case m.backend.Models != nil:
			unlisted := func(model modelapi.Model) bool { return !m.lists(model.ID) }
			return len(m.backend.Models) != len(first.list) || slices.ContainsFunc(first.list, unlisted)
		case m.hasList():
			return m.models.fingerprint != first.fingerprint
		}
		return !slices.ContainsFunc(members, func(other *member) bool { return other.location() == m.location() && other.hasList() })
	})
}

// fingerprintOf returns a text that is equal for equal model lists. Replicas may load a model from different directories.
func fingerprintOf(list []modelapi.Model) string {
	names := make([]string, len(list))
	for i, model := range list {
		names[i] = path.Base(model.ID)
	}
	slices.Sort(names)
	return strings.Join(names, "\n")
}

// substitutionError returns why a member must not get a call, or "" if it may.
func (p *pool) substitutionError(m *member, call *placement.Call) string {
	if !m.substitutes(call.Model) || serveSameModels(p.members) {
		return ""
	}
	return fmt.Sprintf("the backend does not list the model %q, and might run another one; "+
		"use a model from the route's /v1/models, or add the name to a backend's models", call.Model)
}

// refuseSubstitution responds in the place of a member that would run the wrong model, as a server that checks names does.
func (l *lease) refuseSubstitution(c *dispatch.Call) {
	if l.substitution == "" {
		return
	}
	c.Exchange = func(context.Context, egress.Request) (*http.Response, error) {
		detail := sdkerror.Detail{Code: "model_not_found", Message: l.substitution}
		body, err := json.Marshal(sdkerror.New(detail), jsontext.AllowInvalidUTF8(true))
		if err != nil {
			return nil, err
		}
		return jsonResponse(http.StatusNotFound, body), nil
	}
}

func jsonResponse(status int, body []byte) *http.Response {
	return &http.Response{
		StatusCode: status, Header: http.Header{"Content-Type": {"application/json"}},
		ContentLength: int64(len(body)), Body: io.NopCloser(bytes.NewReader(body)),
	}
}
