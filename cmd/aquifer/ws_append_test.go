package main

import (
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/client"
)

func TestWSCommandsWriteReadAndDeleteAUsersSessions(t *testing.T) {
	server := serve(t).url
	ws := func(args ...string) string {
		t.Helper()
		got := invoke("", append(append([]string{"ws"}, args...), "--server", server)...)
		if got.code != exitDone {
			t.Fatalf("%v: %+v", args, got)
		}
		return got.stdout
	}
	contains := func(got, want, absent string) {
		t.Helper()
		if !strings.Contains(got, want) || strings.Contains(got, absent) {
			t.Errorf("printed %q, want %q without %q", got, want, absent)
		}
	}
	first := ws("append", "--session", "s", "--id", "a", "plain text")
	if again := ws("append", "--session", "s", "--id", "a", "other"); again != first {
		t.Errorf("a repeat printed %q, want %q", again, first)
	}
	ws("append", "--session", "s", "--id", "b", `{"n":1}`)
	inbox := []string{"connect", "--session", "s", "--inbox", "--wait=0"}
	contains(ws(inbox...), `append:a  {"$text":"plain text"}`, "other")
	contains(ws(append(inbox, "--last", "1")...), `append:b  {"n":1}`, "append:a")
	contains(ws(append(inbox, "--from", strings.TrimSpace(first))...), "append:b", "append:a")

	ws("append", "--session", "s", "--user", "ada", "for ada")
	ws("append", "--session", "s", "--user", "bob", "for bob")
	contains(ws("list", "--user", "ada"), "user:ada:s", "bob")
	contains(ws("export", "--user", "ada", "--session", "s"), "for ada", "plain text")
	if got := invoke("", "ws", "delete", "--user", "ada", "--route", "chat", "--server", server); got.code != exitUsage {
		t.Errorf("a deletion of a user's route, which would take all of the user's sessions: %+v", got)
	}
	contains(ws("delete", "--user", "ada"), "deleted 1 session", "transcript")
	contains(ws("list", "--json"), `"user_id":"bob"`, `"ada"`)
}

func TestDeletionSaysWhatItHasLeft(t *testing.T) {
	var notes strings.Builder
	if noteUncovered(&notes, client.SessionDeletion{Deleted: 1}, "ada"); notes.Len() > 0 {
		t.Errorf("a whole deletion printed %q", &notes)
	}
	noteUncovered(&notes, client.SessionDeletion{Unattributed: 2, PendingJobs: 1, OtherRegions: []string{"ams"}}, "a b")
	for _, want := range []string{"kept 2 sessions", "1 unfinished job will", "--user 'a b'", "left out ams"} {
		if !strings.Contains(notes.String(), want) {
			t.Errorf("printed %q, want %q", &notes, want)
		}
	}
}

func TestJobInJSONKeepsItsWebhookURL(t *testing.T) {
	for _, want := range []string{"session:chat%2042?route=chat", "https://app.example.com/hook?token=secret"} {
		r, err := readRequest(strings.NewReader(
			`{"user_id":"ada","idempotent_key":"k","method":"GET","url":"http://api.test","webhook_url":"` + want + `"}`))
		if err != nil {
			t.Fatal(err)
		}
		if got := submissionOf(r).WebhookURL; got != want {
			t.Errorf("the command submits the webhook %s, want %s", got, want)
		}
	}
}
