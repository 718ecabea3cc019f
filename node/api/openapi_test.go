package api

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/sdkerror"
	"github.com/aquifer-fleet/aquifer/node/drain"
	"github.com/aquifer-fleet/aquifer/node/events"
	"github.com/aquifer-fleet/aquifer/node/internal/httpapi/openapi"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/l8"
)

func openAPISchemas(t *testing.T) openapi3.Schemas {
	t.Helper()
	data, err := openapi.Document()
	if err != nil {
		t.Fatal(err)
	}
	doc, err := openapi3.NewLoader().LoadFromData(data)
	if err != nil {
		t.Fatal(err)
	}
	return doc.Components.Schemas
}

// The schemas have every field that the node can send, including the fields that no documented example shows.
func TestOpenAPIDescribesEveryField(t *testing.T) {
	schemas := openAPISchemas(t)
	for name, bodies := range map[string][]any{
		"Error": {errorBody{}, alreadyFinished{}, notDirectBody{}, regionUnknown{}}, "SDKError": {sdkerror.Body{}},
		"Receipt": {receipt{}}, "BatchResult": {batchResult{}}, "RedrivePage": {redrivePage{}}, "Redelivery": {redelivery{}},
		"Job": {detail{}}, "JobPage": {page{}}, "TargetList": {targetList{}, topTargets{}}, "Limits": {limits{}},
		"PoolList": {PoolList{}}, "Registration": {Registration{}}, "MembershipChange": {membershipChange{}},
		"Health": {Health{}}, "Cluster": {cluster.Status{}}, "DrainHealth": {drain.View{}},
		"Readiness": {readiness{}}, "Stats": {Stats{}}, "Owner": {Owner{}},
		"L8Metadata": {l8.Metadata{}}, "L8Challenge": {l8.Challenge{}}, "L8ChallengeResponse": {l8.ChallengeResponse{}},
		"ProxyFallbackEvent": {events.ProxyFallbackData{}}, "ReroutedEvent": {events.ReroutedData{}},
		"QueuedEvent": {events.QueuedData{}}, "PositionEvent": {events.PositionData{}},
		"DispatchingEvent": {events.DispatchingData{}}, "RetryingEvent": {events.RetryingData{}},
		"CompletedEvent": {events.CompletedData{}}, "FailedEvent": {events.FailedData{}, events.DroppedData{}},
		"GapEvent": {events.GapData{}}, "ClosingEvent": {events.ClosingData{}},
	} {
		for _, body := range bodies {
			compareWithSchema(t, name, reflect.TypeOf(body), schemas[name].Value)
		}
	}
}

func TestOpenAPIListsSubmissionFieldsAndWebhookStates(t *testing.T) {
	schemas := openAPISchemas(t)
	got, want := slices.Sorted(maps.Keys(schemas["Submission"].Value.Properties)), slices.Sorted(slices.Values(job.FieldNames()))
	if !slices.Equal(got, want) {
		t.Errorf("Submission has the fields %v, want %v", got, want)
	}
	if got, want := fmt.Sprint(schemas["WebhookState"].Value.Enum), fmt.Sprint(job.WebhookStates()); got != want {
		t.Errorf("WebhookState has the values %s, want %s", got, want)
	}
}

var jsonTypes = map[reflect.Kind]string{
	reflect.Bool: "boolean", reflect.Int: "integer", reflect.Int64: "integer", reflect.Float64: "number", reflect.String: "string",
	reflect.Slice: "array", reflect.Map: "object", reflect.Struct: "object",
}

func compareWithSchema(t *testing.T, path string, typ reflect.Type, schema *openapi3.Schema) {
	t.Helper()
	if typ.Kind() == reflect.Pointer {
		typ = typ.Elem()
	}
	if _, custom := typ.MethodByName("MarshalJSON"); custom || typ.Kind() == reflect.Interface {
		return
	}
	if !schema.Type.Includes(jsonTypes[typ.Kind()]) {
		t.Errorf("%s has the type %v in the schema, and %s in Go", path, schema.Type.Slice(), typ)
		return
	}
	switch typ.Kind() {
	case reflect.Slice:
		compareWithSchema(t, path, typ.Elem(), schema.Items.Value)
	case reflect.Map:
		compareWithSchema(t, path, typ.Elem(), schema.AdditionalProperties.Schema.Value)
	case reflect.Struct:
		missing := slices.Clone(schema.Required)
		for _, field := range reflect.VisibleFields(typ) {
			name, options, _ := strings.Cut(field.Tag.Get("json"), ",")
			if name == "" || name == "-" {
				continue
			}
			if !strings.Contains(options, "omit") {
				missing = slices.DeleteFunc(missing, func(required string) bool { return required == name })
			}
			if property := schema.Properties[name]; property != nil {
				compareWithSchema(t, path+"."+name, field.Type, property.Value)
			} else {
				t.Errorf("%s.%s is missing from node/internal/httpapi/openapi/spec", path, name)
			}
		}
		if len(missing) > 0 {
			t.Errorf("%s requires %v, which %s may omit", path, missing, typ)
		}
	}
}
