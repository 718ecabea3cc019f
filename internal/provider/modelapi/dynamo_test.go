package modelapi

import "testing"

func TestDynamoCacheIsThatOfAllWorkers(t *testing.T) {
	const model = `# TYPE dynamo_frontend_model_kv_cache_block_size gauge
dynamo_frontend_model_kv_cache_block_size{model="m"} 64
dynamo_frontend_model_total_kv_blocks{model="m"} 2500
`
	const twoWorkers = `{"instances":[{"component":"backend","endpoint":"generate"},{"component":"backend","endpoint":"generate"},
		{"component":"backend","endpoint":"worker_kv_query_source_6c"},{"component":"prefill","endpoint":"generate"}]}`
	for _, c := range []struct {
		name, metrics, health string
		want                  Cache
	}{
		{"two workers", model, twoWorkers, Cache{Tokens: 320_000, Routed: true}},
		{"one worker", model, `{"instances":[{"endpoint":"generate"}]}`, Cache{Tokens: 160_000}},
		{"two models", model + model, twoWorkers, Cache{}},
		{"no list of workers", model, "", Cache{}},
	} {
		bodies := map[string]string{"/metrics": c.metrics, "/health": c.health}
		if got := ReadCache(func(path string) []byte { return []byte(bodies[path]) }); got != c.want {
			t.Errorf("%s: got %+v, want %+v", c.name, got, c.want)
		}
	}
}

func TestDynamoIsAServerUnlikeNVIDIAsHostedAPI(t *testing.T) {
	hosted := []Model{{Owner: "nvidia"}, {Owner: "meta"}}
	for models, want := range []bool{false, true, false} {
		if FromServer(hosted[:models]) != want {
			t.Errorf("%+v: got %t", hosted[:models], !want)
		}
	}
}
