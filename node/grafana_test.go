package node

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"go.yaml.in/yaml/v4"
)

// grafanaFile has the fields of the dashboard and of the rule file that hold queries. JSON is a subset of YAML.
type grafanaFile struct {
	Panels []struct {
		Targets []struct{ Expr string }
	}
	Templating struct {
		List []struct{ Query string }
	}
	Groups []struct {
		Rules []struct{ Alert, Expr string }
	}
}

func readGrafanaFile(t *testing.T, name string) (f grafanaFile) {
	t.Helper()
	data, err := os.ReadFile("../deploy/grafana/" + name)
	if err == nil {
		err = yaml.Unmarshal(data, &f)
	}
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func (f grafanaFile) queries() (all []string) {
	for _, panel := range f.Panels {
		for _, target := range panel.Targets {
			all = append(all, target.Expr)
		}
	}
	for _, variable := range f.Templating.List {
		all = append(all, variable.Query)
	}
	for _, group := range f.Groups {
		for _, rule := range group.Rules {
			all = append(all, rule.Expr)
		}
	}
	return all
}

// servedLabels returns the label names of each series name that a node serves after one job, including those that Prometheus adds.
func servedLabels(t *testing.T) map[string][]string {
	t.Helper()
	registry := prometheus.NewRegistry()
	workOnce(t, registry)
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	served := map[string][]string{certificateExpiry: {"job", "instance"}} // only a node with TLS serves it
	for _, ofMember := range []string{
		"aquifer_cluster_differing_members", "aquifer_cluster_sharers", "aquifer_replication_held_copies", "aquifer_replication_fenced",
	} {
		served[ofMember] = []string{"job", "instance"}
	}
	// These need regions or Valkey.
	served["aquifer_regions_lost"] = []string{"job", "instance"}
	served["aquifer_cluster_valkey_failures_total"] = []string{"job", "instance", "call"}
	served["aquifer_remote_claims_total"] = []string{"job", "instance", "outcome"}
	for _, f := range families {
		name, labels := f.GetName(), []string{"job", "instance"}
		for _, l := range f.GetMetric()[0].GetLabel() {
			labels = append(labels, l.GetName())
		}
		if f.GetType() == dto.MetricType_HISTOGRAM {
			served[name+"_sum"], served[name+"_count"] = labels, labels
			name, labels = name+"_bucket", append(labels, "le")
		}
		served[name] = labels
	}
	return served
}

func TestGrafanaQueriesUseMetricsAndLabelsThatExist(t *testing.T) {
	served := servedLabels(t)
	selector := regexp.MustCompile(`(?:by \(([^)]*)\)[ a-z(]*?)?(aquifer_\w+)(?:\{([^}]*)\})?`)
	value, word := regexp.MustCompile(`"[^"]*"`), regexp.MustCompile(`\w+`)
	for _, file := range []string{"dashboard.json", "alerts.yaml"} {
		selectors := selector.FindAllStringSubmatch(strings.Join(readGrafanaFile(t, file).queries(), "\n"), -1)
		if len(selectors) < 10 {
			t.Errorf("%s: only %d selectors found", file, len(selectors))
		}
		for _, m := range selectors {
			grouping, name, matchers := m[1], m[2], value.ReplaceAllString(m[3], "")
			if served[name] == nil {
				t.Errorf("%s: a node serves no metric %s", file, name)
				continue
			}
			for _, label := range word.FindAllString(grouping+" "+matchers, -1) {
				if !slices.Contains(served[name], label) {
					t.Errorf("%s: %s has no label %s", file, name, label)
				}
			}
		}
	}
}

func TestGrafanaAlertsAreDocumented(t *testing.T) {
	page, err := os.ReadFile("../docs/operate/monitoring.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, group := range readGrafanaFile(t, "alerts.yaml").Groups {
		for _, rule := range group.Rules {
			if !strings.Contains(string(page), "`"+rule.Alert+"`") {
				t.Errorf("docs/operate/monitoring.md does not describe %s", rule.Alert)
			}
		}
	}
}
