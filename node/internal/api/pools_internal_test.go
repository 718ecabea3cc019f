package api

import (
	"encoding/json"
	"errors"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// badRegistrations maps each body to its error message.
func badRegistrations() map[string]string {
	const valid = `"member_id":"m","address":"http://m.test/"`
	return map[string]string{
		`[]`:                                 "invalid json: the body must be an object, got [",
		`{}`:                                 "member_id is required",
		`{"member_id":7}`:                    "member_id must be a string, got number",
		`{"member_id":"a\n"}`:                "member_id must be " + job.PoolIDRule + `, got "a\n"`,
		`{"member_id":"m"}`:                  "address is required",
		`{` + valid + `}`:                    "capacity_rps must be from 0.001 to 1000000000, got 0",
		`{` + valid + `,"capacity_rps":-1}`:  "capacity_rps must be from 0.001 to 1000000000, got -1",
		`{` + valid + `,"capacity_rps":"5"}`: "capacity_rps must be a number, got string",
		`{"member_id":"m","address":"m.test:80","capacity_rps":1}`:          `address must be an absolute http or https URL, got "m.test:80"`,
		`{` + valid + `,"capacity_rps":1,"heartbeat_interval_seconds":1e9}`: "heartbeat_interval_seconds must be at most 86400, got 1e+09",
	}
}

func TestBadRegistrationNamesFieldRuleAndValue(t *testing.T) {
	for body, want := range badRegistrations() {
		_, err := parseRegistration([]byte(body))
		if e, ok := errors.AsType[*fault.Error](err); !ok || e.Detail != want {
			t.Errorf("%s: got %v, want %s", body, err, want)
		}
	}
}

func FuzzRegistration(f *testing.F) {
	for body := range badRegistrations() {
		f.Add([]byte(body))
	}
	f.Add([]byte(`{"member_id":"m","address":"https://[2001:db8::1]:8443/v1?a=b","capacity_rps":2.5,"heartbeat_interval_seconds":-1}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		r, err := parseRegistration(body)
		if err != nil {
			if !fault.Is(err, fault.Invalid) {
				t.Fatalf("the error is not the client's: %v", err)
			}
			return
		}
		if !job.ValidPoolID(r.MemberID) || job.TargetOf(r.Address) == "" || !(r.CapacityRPS >= minRate && r.CapacityRPS <= maxRate) ||
			!(r.HeartbeatIntervalSeconds > 0 && r.HeartbeatIntervalSeconds <= maxHeartbeatSeconds) {
			t.Fatalf("accepted %+v", r)
		}
		encoded, err := json.Marshal(r)
		if again, errAgain := parseRegistration(encoded); err != nil || errAgain != nil || again != r {
			t.Fatalf("%+v became %+v: %v, %v", r, again, err, errAgain)
		}
	})
}
