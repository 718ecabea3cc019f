package node

import (
	"context"
	"fmt"
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/internal/testkit/manual"
	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// enumValue is a string constant and its trailing comment.
type enumValue struct{ value, meaning string }

// declared returns the constants of a type in declaration order, with their trailing comments.
func declared(t *testing.T, path, typeName string) (list []enumValue) {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments)
	if err != nil {
		t.Fatal(err)
	}
	ast.Inspect(file, func(n ast.Node) bool {
		spec, ok := n.(*ast.ValueSpec)
		if !ok || fmt.Sprint(spec.Type) != typeName {
			return true
		}
		value, err := strconv.Unquote(spec.Values[0].(*ast.BasicLit).Value)
		meaning := strings.TrimSpace(spec.Comment.Text())
		if err != nil || meaning == "" {
			t.Errorf("%s: %s has no trailing comment, or no value: %v", path, spec.Names[0].Name, err)
		}
		list = append(list, enumValue{value, meaning})
		return true
	})
	if len(list) == 0 {
		t.Fatalf("%s declares no %s", path, typeName)
	}
	return list
}

// fileDeclaring returns the path of the file in dir that declares a string type.
func fileDeclaring(t *testing.T, dir, typeName string) string {
	t.Helper()
	paths, _ := filepath.Glob(dir + "/*.go") // the pattern is valid
	for _, path := range paths {
		source, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(string(source), "\ntype "+typeName+" string") {
			return path
		}
	}
	t.Fatalf("package %s does not declare %s", dir, typeName)
	return ""
}

// constants returns a Markdown table of the string constants of a type that the package in dir declares.
func constants(t *testing.T, dir, typeName, heading string) string {
	t.Helper()
	var rows [][]string
	for _, c := range declared(t, fileDeclaring(t, dir, typeName), typeName) {
		rows = append(rows, []string{manual.Code(c.value), c.meaning})
	}
	return manual.Table(rows, heading, "Meaning")
}

func errorClasses(t *testing.T) string {
	t.Helper()
	var rows [][]string
	for _, c := range declared(t, "job/attempt.go", "ErrorClass") {
		final := ""
		if job.ErrorClass(c.value).Final() {
			final = "yes"
		}
		rows = append(rows, []string{manual.Code(c.value), c.meaning, final})
	}
	if len(rows) != len(job.ErrorClasses()) {
		t.Errorf("%d error classes are declared and %d listed", len(rows), len(job.ErrorClasses()))
	}
	return manual.Table(rows, "Class", "Meaning", "Final")
}

// metricsTable returns a Markdown table of metrics, sorted by name.
func metricsTable(metrics map[string]description) string {
	var rows [][]string
	for _, name := range slices.Sorted(maps.Keys(metrics)) {
		d := metrics[name]
		rows = append(rows, []string{manual.Code(name), d.kind, d.labels, d.help})
	}
	return manual.Table(rows, "Metric", "Type", "Labels", "Meaning")
}

// declaredMetrics returns the metrics whose whole name stands in the source, in a call such as NewCounter(CounterOpts{…}) or
// gauge(name, help, …). No single node registers them all, because some features exclude each other.
func declaredMetrics(t *testing.T) map[string]description {
	t.Helper()
	metrics := map[string]description{}
	for path, file := range Sources(t, token.NewFileSet()) {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		for n := range ast.Preorder(file) {
			if call, ok := n.(*ast.CallExpr); ok && len(call.Args) > 0 {
				if d := metricOf(call); strings.HasPrefix(d.name, "aquifer_") && d.help != "" {
					metrics[d.name] = d
				}
			}
		}
	}
	return metrics
}

// metricOf returns the metric that a call declares, or the zero description.
func metricOf(call *ast.CallExpr) (d description) {
	if strings.HasSuffix(types.ExprString(call.Fun), "gauge") && len(call.Args) > 1 {
		return description{name: stringOf(call.Args[0]), help: stringOf(call.Args[1]), kind: "gauge"}
	}
	options, ok := call.Args[0].(*ast.CompositeLit)
	if !ok || !strings.HasPrefix(types.ExprString(options.Type), "prometheus.") {
		return d
	}
	fields := map[string]string{}
	for _, e := range options.Elts {
		if field, ok := e.(*ast.KeyValueExpr); ok {
			fields[types.ExprString(field.Key)] = stringOf(field.Value)
		}
	}
	var labels []string
	if list, ok := call.Args[len(call.Args)-1].(*ast.CompositeLit); ok && list != options {
		for _, label := range list.Elts {
			labels = append(labels, stringOf(label))
		}
	}
	kind := strings.TrimSuffix(strings.TrimPrefix(types.ExprString(options.Type), "prometheus."), "Opts")
	return description{name: fields["Name"], help: fields["Help"], labels: manual.Code(labels...), kind: strings.ToLower(kind)}
}

// stringOf returns the value of a string literal or of a sum of such literals, and "" for any other expression.
func stringOf(e ast.Expr) string {
	result, err := types.Eval(token.NewFileSet(), nil, token.NoPos, types.ExprString(e))
	if err != nil || result.Value == nil || result.Value.Kind() != constant.String {
		return ""
	}
	return constant.StringVal(result.Value)
}

// usualMetrics returns the metrics of a node that has run a job.
func usualMetrics(t *testing.T) map[string]description {
	t.Helper()
	registry := prometheus.NewRegistry()
	workOnce(t, registry)
	kinds := map[string]string{}
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		kinds[f.GetName()] = strings.ToLower(f.GetType().String())
	}
	metrics := map[string]description{}
	for _, d := range describe(registry) {
		if d.kind = kinds[d.name]; d.kind == "" {
			t.Errorf("%s is registered and not shown by a node that has worked", d.name)
		}
		metrics[d.name] = d
	}
	if len(metrics) != len(kinds) {
		t.Errorf("%d metrics are described and %d shown", len(metrics), len(kinds))
	}
	return metrics
}

// workOnce runs a node that sends one job to itself. The node stops when the test ends. Its registry URL is unreachable.
func workOnce(t *testing.T, registry *prometheus.Registry) {
	t.Helper()
	cfg := mustConfig(t, "AQUIFER_LISTEN=127.0.0.1:0", "AQUIFER_SHUTDOWN_QUIESCE_MS=0", "AQUIFER_REGISTRY_URL=http://127.0.0.1:1/",
		"AQUIFER_REPLICATION=valkey", "AQUIFER_REPLICATION_KEYS="+strings.Repeat("k", 32), "AQUIFER_VALKEY_URL="+valkeytest.Start(t).URL(), "AQUIFER_WS_STORE=pebble")
	model := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(model.Close)
	cfg.Routes = map[string]Route{"llm": {URL: model.URL}, "site": {URLs: model.URL}}
	cfg.Targets.Pools = map[string]Target{"unused": cfg.Targets.Default}
	n, err := New(cfg, Deps{FS: vfs.NewMem(), Registry: registry})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- n.Run(ctx) }()
	t.Cleanup(func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	<-n.Ready()
	url := "http://" + n.Addr().String()
	answer := request(t, http.MethodPost, url+"/jobs",
		fmt.Sprintf(`{"user_id":"u","idempotent_key":"k","method":"GET","url":"%s/health","webhook_url":"%[1]s/health"}`, url))
	id := regexp.MustCompile("[0-9a-f]{32}").FindString(answer)
	request(t, http.MethodGet, url+"/jobs/"+id+"/stream", "") // ends with the job
	request(t, http.MethodPost, url+"/via/llm/v1/chat/completions", `{"model":"small"}`)
}

func request(t *testing.T, method, url, body string) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultTransport.RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	answer, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(answer)
}

// description is the name, help text, labels and type of a metric.
type description struct{ name, help, labels, kind string }

// describe returns the registered metrics, including those without a value.
func describe(registry *prometheus.Registry) (list []description) {
	descs := make(chan *prometheus.Desc)
	go func() {
		registry.Describe(descs)
		close(descs)
	}()
	form := regexp.MustCompile(`^Desc{fqName: "(.*?)", help: "(.*?)", .*constLabels: {(.*)}, variableLabels: {(.*)}}$`)
	value := regexp.MustCompile(`="[^"]*"`)
	for d := range descs {
		m := form.FindStringSubmatch(d.String())
		if m == nil {
			continue // the caller reports the metric as missing
		}
		labels := value.ReplaceAllString(strings.Trim(m[3]+","+m[4], ","), "")
		if labels != "" {
			labels = "`" + strings.ReplaceAll(labels, ",", "`, `") + "`"
		}
		list = append(list, description{name: m[1], help: m[2], labels: labels})
	}
	return list
}
