package api

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
	"github.com/aquifer-fleet/aquifer/internal/wire/sdkerror"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/events"
	"github.com/aquifer-fleet/aquifer/node/internal/api/openapi"
	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/drain"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/fleetjobs"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/l8"
)

// jsonSchema is the part of a JSON Schema that describes a Go type.
type jsonSchema struct {
	Ref                         string `json:"$ref"`
	Type                        any    // a name or a list of names
	Enum                        []any
	Required                    []string
	Properties                  schemaSet
	Items, AdditionalProperties *jsonSchema
}

// UnmarshalJSON also accepts the schemas true and false, which describe no fields.
func (s *jsonSchema) UnmarshalJSON(data []byte) error {
	if data[0] != '{' {
		return nil
	}
	type plain jsonSchema
	return json.Unmarshal(data, (*plain)(s))
}

type schemaSet map[string]*jsonSchema

func openAPISchemas(t *testing.T) schemaSet {
	t.Helper()
	data, err := openapi.Document()
	if err != nil {
		t.Fatal(err)
	}
	var doc struct{ Components struct{ Schemas schemaSet } }
	if err := json.Unmarshal(data, &doc); err != nil {
		t.Fatal(err)
	}
	return doc.Components.Schemas
}

// The three forms of a fleetjobs.ChangePage.
type (
	cancelPage struct {
		Cancelled      []string `json:"cancelled"`
		WebhooksQueued int      `json:"webhooks_queued,omitzero"`
		OperationID    string   `json:"operation_id,omitzero"`
		MayStillRun    bool     `json:"may_still_run,omitzero"`
		fleetjobs.PageEnd
	}
	redrivePage struct {
		Redriven []fleetjobs.Receipt `json:"redriven"`
		fleetjobs.PageEnd
	}
	redeliveryPage struct {
		Queued []string `json:"queued"`
		fleetjobs.PageEnd
	}
)

// The schemas have every field that the node can send, including the fields that no documented example shows.
func TestOpenAPIDescribesEveryField(t *testing.T) {
	schemas := openAPISchemas(t)
	for name, bodies := range map[string][]any{
		"Error": {errorBody{}, alreadyFinished{}, notDirectBody{}, regionUnknown{}}, "SDKError": {sdkerror.Body{}},
		"Receipt": {fleetjobs.Receipt{}}, "BatchResult": {batchResult{}}, "RedrivePage": {redrivePage{}}, "Redelivery": {webhookChange{}},
		"RedeliveryPage": {redeliveryPage{}}, "DeletedJob": {deletedJob{}}, "UserDeletion": {client.UserDeletion{}},
		"GroupCounts": {fleetjobs.GroupView{}}, "GroupCancellation": {fleetjobs.GroupCancellation{}},
		"MemberResult":  {job.Report{}},
		"OperationPage": {operationPage{}}, "Withdrawal": {client.Withdrawal{}},
		"Job": {fleetjobs.Detail{}}, "JobPage": {fleetjobs.Page{}}, "CancelPage": {cancelPage{}}, "TargetList": {targetList{}, targetReport{}}, "Limits": {limits{}},
		"PoolList": {apiwire.PoolList{}, poolReport{}}, "Registration": {apiwire.Registration{}}, "MembershipChange": {membershipChange{}},
		"Health": {Health{}}, "Cluster": {cluster.Status{}}, "DrainHealth": {drain.View{}},
		"Readiness": {readiness{}}, "Stats": {statsReport{}}, "StatsHistory": {statsSamples{}},
		"RouteList": {routeList{}}, "Owner": {apiwire.Owner{}}, "FileBatch": {batchwire.Batch{}},
		"L8Metadata": {l8.Metadata{}}, "L8Challenge": {l8.Challenge{}}, "L8ChallengeResponse": {l8.ChallengeResponse{}},
		"ProxyFallbackEvent": {events.ProxyFallbackData{}}, "ReroutedEvent": {events.ReroutedData{}},
		"QueuedEvent": {events.QueuedData{}}, "PositionEvent": {events.PositionData{}},
		"DispatchingEvent": {events.DispatchingData{}}, "RetryingEvent": {events.RetryingData{}},
		"CompletedEvent": {events.CompletedData{}}, "FailedEvent": {events.FailedData{}, events.DroppedData{}},
		"GapEvent": {events.GapData{}}, "ClosingEvent": {events.ClosingData{}},
	} {
		for _, body := range bodies {
			schemas.compare(t, name, reflect.TypeOf(body), schemas[name])
		}
	}
}

func TestOpenAPIListsSubmissionFieldsAndWebhookStates(t *testing.T) {
	schemas := openAPISchemas(t)
	got, want := slices.Sorted(maps.Keys(schemas["Submission"].Properties)), slices.Sorted(slices.Values(job.FieldNames()))
	if !slices.Equal(got, want) {
		t.Errorf("Submission has the fields %v, want %v", got, want)
	}
	if got, want := fmt.Sprint(schemas["WebhookState"].Enum), fmt.Sprint(job.WebhookStates()); got != want {
		t.Errorf("WebhookState has the values %s, want %s", got, want)
	}
}

var jsonTypes = map[reflect.Kind]string{
	reflect.Bool: "boolean", reflect.Int: "integer", reflect.Int64: "integer", reflect.Float64: "number", reflect.String: "string",
	reflect.Uint8: "integer", reflect.Slice: "array", reflect.Map: "object", reflect.Struct: "object",
}

func (all schemaSet) compare(t *testing.T, path string, typ reflect.Type, schema *jsonSchema) {
	t.Helper()
	for schema.Ref != "" {
		schema = all[strings.TrimPrefix(schema.Ref, "#/components/schemas/")]
	}
	if typ.Kind() == reflect.Pointer {
		typ = typ.Elem()
	}
	if _, custom := typ.MethodByName("MarshalJSON"); custom || typ.Kind() == reflect.Interface {
		return
	}
	types, _ := schema.Type.([]any)
	if !slices.Contains(append(types, schema.Type), any(jsonTypes[typ.Kind()])) {
		t.Errorf("%s has the type %v in the schema, and %s in Go", path, schema.Type, typ)
		return
	}
	switch typ.Kind() {
	case reflect.Slice:
		all.compare(t, path, typ.Elem(), schema.Items)
	case reflect.Map:
		all.compare(t, path, typ.Elem(), schema.AdditionalProperties)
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
				all.compare(t, path+"."+name, field.Type, property)
			} else {
				t.Errorf("%s.%s is missing from node/internal/api/openapi/spec", path, name)
			}
		}
		if len(missing) > 0 {
			t.Errorf("%s requires %v, which %s may omit", path, missing, typ)
		}
	}
}
