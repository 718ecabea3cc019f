package modelapi

import (
	"encoding/json/v2"
	"regexp"
	"slices"
	"strconv"
)

var dynamoCacheGauge = regexp.MustCompile(`dynamo_frontend_model_(?:total_kv_blocks|kv_cache_block_size)\{.*\} (\d{1,8})\n`)

// fromDynamo reports whether a model list is that of NVIDIA Dynamo. NVIDIA's hosted API also lists the models of other owners.
func fromDynamo(list []Model) bool {
	return len(list) > 0 && !slices.ContainsFunc(list, func(m Model) bool { return m.Owner != "nvidia" })
}

// readDynamo returns the cache of all workers of a Dynamo frontend. Its metrics describe one worker, and /health lists them. It does not
// say which model each serves, so a frontend with several models reports nothing.
func readDynamo(metrics []byte, get func(path string) []byte) (c Cache) {
	gauges := dynamoCacheGauge.FindAllSubmatch(metrics, -1)
	var health struct {
		Instances []struct {
			Component string `json:"component"`
			Endpoint  string `json:"endpoint"`
		} `json:"instances"`
	}
	if len(gauges) != 2 || json.Unmarshal(get("/health"), &health) != nil {
		return c
	}
	perWorker := 1
	for _, gauge := range gauges {
		n, _ := strconv.Atoi(string(gauge[1])) // only digits match
		perWorker *= n
	}
	for _, instance := range health.Instances {
		if instance.Endpoint == "generate" && instance.Component != "prefill" { // a prefill worker passes its prompts on
			c.Tokens += perWorker
		}
	}
	c.Routed = c.Tokens > perWorker
	return c
}
