package main

import (
	"fmt"
	"runtime"
	"strconv"
)

const vllmRouter = "vllm-router"

// gateway is a proxy for model calls. It decodes each request and encodes it again, and may do the same with the response.
type gateway struct {
	thirdParty
	headers func(target string) []string // that a client adds to its requests; may be nil
}

// gateways are keyed by their names in --peer. Each is set up for production, and logs no requests. .ci/bench-peers installs
// pinned versions.
var gateways = map[string]gateway{
	vllmRouter: {thirdParty: thirdParty{program: "vllm-router", readyPath: "/health", configure: configureVLLMRouter}},
	"litellm":  {thirdParty: thirdParty{program: "litellm", readyPath: "/health/liveliness", configure: configureLiteLLM}},
	"portkey":  {thirdParty: thirdParty{program: "portkey-gateway", readyPath: "/", configure: configurePortkey}, headers: portkeyHeaders},
}

// configureVLLMRouter selects round robin, because the default policy also indexes each prompt.
func configureVLLMRouter(port, target string) settings {
	return settings{args: []string{
		"--host=127.0.0.1", "--port=" + port, "--worker-urls=http://" + target, "--policy=round_robin", "--log-level=error",
	}}
}

// liteLLMConfig takes the target's address.
const liteLLMConfig = `model_list:
  - model_name: gpt-4.1
    litellm_params: {model: openai/gpt-4.1, api_base: "http://%s/v1", api_key: unused}
router_settings: {routing_strategy: simple-shuffle}
litellm_settings: {set_verbose: false}
`

// configureLiteLLM runs a worker for each CPU, and no database.
func configureLiteLLM(port, target string) settings {
	return settings{
		args: []string{
			"--host=127.0.0.1", "--port=" + port, "--config=" + configFile, "--num_workers=" + strconv.Itoa(runtime.NumCPU()),
			"--timeout_worker_healthcheck=120", // by default, it kills a worker that starts slowly
		},
		env: map[string]string{
			"LITELLM_MODE": "PRODUCTION", "LITELLM_LOG": "ERROR", "LITELLM_MASTER_KEY": firstAPIKey,
			"LITELLM_LOCAL_MODEL_COST_MAP": "True", // otherwise it downloads its price list
		},
		config: fmt.Sprintf(liteLLMConfig, target),
	}
}

// configurePortkey turns off the web console and its log stream. The gateway is one process, and each request names its target.
func configurePortkey(port, _ string) settings {
	return settings{args: []string{"--port=" + port, "--headless"}, env: map[string]string{"NODE_ENV": "production"}}
}

func portkeyHeaders(target string) []string {
	return []string{"X-Portkey-Provider: openai", "X-Portkey-Custom-Host: http://" + target + "/v1"}
}
