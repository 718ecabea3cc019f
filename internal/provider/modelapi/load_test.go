package modelapi

import "testing"

func TestReadLoad(t *testing.T) {
	for name, c := range map[string]struct {
		metrics, props string
		want           Load
	}{
		"vLLM with two engines": {metrics: `# TYPE vllm:num_requests_running gauge
vllm:num_requests_running{engine="0",model_name="a b"} 3.0
vllm:num_requests_running{engine="1",model_name="a b"} 4.0
vllm:num_requests_waiting{engine="0",model_name="a b"} 2.0 1700000000
vllm:num_requests_waiting_by_reason{engine="0",reason="capacity"} 2.0`, want: Load{Counted: true, Running: 7, Waiting: 2}},
		"SGLang": {
			metrics: "sglang:num_running_reqs{tp_rank=\"0\"} 12.0\nsglang:num_queue_reqs{tp_rank=\"0\"} 0.0\n",
			want:    Load{Counted: true, Running: 12},
		},
		"SGLang with priorities and two engines of two GPUs": {metrics: `sglang:num_running_reqs{dp_rank="0",priority="",tp_rank="0"} 16.0
sglang:num_running_reqs{dp_rank="0",priority="0",tp_rank="0"} 10.0
sglang:num_running_reqs{dp_rank="0",priority="5",tp_rank="0"} 6.0
sglang:num_running_reqs{dp_rank="0",priority="",tp_rank="1"} 16.0
sglang:num_running_reqs{dp_rank="1",priority="",tp_rank="0"} 2.0
sglang:num_queue_reqs{dp_rank="0",priority="0",tp_rank="0"} 3.0
sglang:num_queue_reqs{dp_rank="0",priority="",tp_rank="0"} 3.0`, want: Load{Counted: true, Running: 18, Waiting: 3}},
		"llama.cpp between two calls": {
			metrics: "llamacpp:requests_processing 3\nllamacpp:requests_deferred 5\nllamacpp:n_decode_total 1.2e+06\n", props: `{"total_slots":4}`,
			want: Load{Counted: true, Running: 3, Waiting: 5, Slots: 4, Progress: 1200000},
		},
		"llama.cpp without metrics": {props: `{"total_slots":4}`, want: Load{Slots: 4}},
		"values that are no counts": {metrics: "vllm:num_requests_running{} NaN\nvllm:num_requests_waiting{} -1\nsglang:num_queue_reqs"},
		"a web page":                {metrics: "<html>", props: "<html>"},
	} {
		bodies := map[string]string{"/metrics": c.metrics, "/props": c.props}
		if got := ReadLoad(func(path string) []byte { return []byte(bodies[path]) }); got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}
