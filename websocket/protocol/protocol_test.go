package protocol_test

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

func Example() {
	command, err := protocol.Parse([]byte(`{"type":"command","message_id":"c1","payload":{"n": 1.0}}`))
	if err != nil {
		fmt.Println(err)
		return
	}
	reply := protocol.Envelope{Type: protocol.TypeEvent, MessageID: "e1", CausedBy: command.MessageID, Payload: command.Payload}
	fmt.Println(string(reply.AppendJSON(nil)))
	// Output: {"type":"event","message_id":"e1","caused_by":"c1","payload":{"n": 1.0}}
}

func TestMessagesAreChecked(t *testing.T) {
	client, backend := (*protocol.Envelope).CheckClient, (*protocol.Envelope).CheckBackend
	long := strings.Repeat("x", protocol.MaxIDBytes+1)
	for _, c := range []struct {
		check         func(*protocol.Envelope) error
		message, want string
	}{
		{client, `{"type":"command","message_id":"a","payload":null,"unknown":1}`, ""},
		{client, `{"type":"command","message_id":"a","payload":{"a":"\ud800","a":2}}`, ""},
		{client, `{"type":"command","message_id":"a"}`, "payload is required"},
		{client, `{"type":"command","payload":1}`, "message_id is required"},
		{client, `{"type":"command","message_id":7,"payload":1}`, "message_id has the wrong type"},
		{client, `{"type":"command","message_id":"` + long + `","payload":1}`, "at most 256 bytes, got 257"},
		{client, `{"type":"event","message_id":"a","payload":1}`, `got "event"`},
		{client, `[]`, "one JSON object"},
		{client, `{} {}`, "one JSON object"},
		{client, "{\"payload\":\"\xff\"}", "UTF-8"},
		{backend, `{"type":"ack","message_id":"a"}`, ""},
		{backend, `{"type":"event","message_id":"a"}`, "payload is required"},
		{backend, `{"type":"ack","message_id":"a","caused_by":"` + long + `"}`, "caused_by must"},
		{backend, `{"type":"aqueduct.capacity","connect_rps":0.5}`, ""},
		{backend, `{"type":"aqueduct.capacity","max_connections":-1}`, "must be positive"},
		{backend, `{"type":"status"}`, `got "status"`},
	} {
		e, err := protocol.Parse([]byte(c.message))
		if err == nil {
			err = c.check(&e)
		}
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%.80s: got %v, want %q", c.message, err, c.want)
		}
	}
}

func FuzzEnvelope(f *testing.F) {
	f.Add([]byte(`{"type":"event","state":"s","message_id":"<\u0000>","caused_by":"c","stream_id":"5-6","payload":[1, "\ud800"],
		"reason":"r","error":"e","position":1,"generation":2,"retry_after_ms":3,"max_connections":4,"connect_rps":1e-9,
		"epoch":"5","oldest":"5-1","newest":"5-9"}`))
	f.Add([]byte(`{}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		e, err := protocol.Parse(data)
		if err != nil {
			return
		}
		encoded := e.AppendJSON(nil)
		var standard protocol.Envelope
		if err := json.Unmarshal(encoded, &standard); err != nil || !reflect.DeepEqual(standard, e) {
			t.Fatalf("encoding/json reads %s as %+v (%v), want %+v", encoded, standard, err, e)
		}
		if again, err := protocol.Parse(encoded); err != nil || !reflect.DeepEqual(again, e) {
			t.Fatalf("Parse reads %s as %+v (%v), want %+v", encoded, again, err, e)
		}
	})
}

func TestMalformedCursorsAreRejected(t *testing.T) {
	for _, s := range []string{"", "1", "1-", "-1", "1-2-3", "+1-2", "1--2", "a-b", " 1-2", "18446744073709551616-0", "$"} {
		if c, err := protocol.ParseCursor(s); err == nil {
			t.Errorf("%q was parsed as %v", s, c)
		}
	}
}

func FuzzCursor(f *testing.F) {
	f.Add("0-0")
	f.Add("18446744073709551615-007")
	f.Fuzz(func(t *testing.T, s string) {
		c, err := protocol.ParseCursor(s)
		if err != nil {
			return
		}
		if again, err := protocol.ParseCursor(c.String()); err != nil || again.Compare(c) != 0 {
			t.Fatalf("%q is printed as %q, which is parsed as %v (%v)", s, c, again, err)
		}
	})
}

func TestOnlyACancellationHasAJobID(t *testing.T) {
	for message, want := range map[string]string{
		`{"type":"cancel","job_id":"j"}`: "j <nil>",
		`{"type":"cancel","job_id":7}`:   " job_id must be a string, got 7",
		`{"type":"cancel"}`:              " job_id must be a string, got none",
		`{"type":"event","job_id":7}`:    " <nil>",
	} {
		e, err := protocol.ParseInbound([]byte(message))
		if got := fmt.Sprintf("%s %v", e.JobID, err); got != want {
			t.Errorf("%s: got %q, want %q", message, got, want)
		}
	}
}
