package routes

import (
	"context"
	"net/http"
	"slices"

	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// ModelList returns the JSON response to a request for the models of a route's backends, or for one of them. It returns nil if a
// backend must respond instead: the request is for something else, or no list has the model, which may be an alias.
func (s *Service) ModelList(ctx context.Context, route *routing.Route, q *job.Request) []byte {
	relayedGet := q.Relayed && q.Method == http.MethodGet
	if !relayedGet || route.Pool == "" {
		return nil
	}
	if !route.MayListModels(q) {
		return nil
	}
	if modelapi.NativeListRequest(q.URL) {
		return modelapi.FormatNativeList(s.cfg.Pools.NativeModels(ctx, q))
	}
	id, ok := modelapi.ListRequest(q.URL)
	if !ok {
		return nil
	}
	models := s.cfg.Pools.Models(ctx, q)
	if len(models) == 0 || slices.ContainsFunc(models, func(m modelapi.Model) bool { return m.Gemini }) {
		return nil
	}
	if id == "" {
		return modelapi.FormatList(models)
	}
	if at := slices.IndexFunc(models, func(m modelapi.Model) bool { return m.ID == id }); at >= 0 {
		return modelapi.FormatModel(models[at])
	}
	if at := slices.IndexFunc(models, func(m modelapi.Model) bool { return modelapi.OllamaName(m.ID) == id }); at >= 0 {
		return modelapi.FormatModel(modelapi.Model{ID: id, Entry: models[at].Entry})
	}
	return nil
}
