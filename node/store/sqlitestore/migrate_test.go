package sqlitestore_test

import (
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/worker/webhook"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/sqlitestore"
)

// The columns that later versions of the legacy table added, in order.
var laterColumns = []string{"queue_key", "execute_before", "max_retries", "attempts", "webhook_max_retries", "result", "webhook_delivery"}

type columns = map[string]any

// legacyFile is a database with a legacy table.
type legacyFile struct {
	t     *testing.T
	path  string
	db    *sql.DB
	later []string
}

func newLegacyFile(t *testing.T, later ...string) *legacyFile {
	path := newPath(t)
	return &legacyFile{t: t, path: path, later: later, db: rawDatabase(t, path, `PRAGMA journal_mode = WAL; PRAGMA synchronous = OFF`, `
		CREATE TABLE jobs (id TEXT PRIMARY KEY, user_id TEXT, idempotent_key_hash TEXT, url TEXT, method TEXT, body TEXT, headers TEXT,
			webhook_url TEXT, status TEXT, created_at INTEGER, `+strings.Join(append([]string{"expires_at INTEGER"}, later...), ", ")+`);
		CREATE INDEX jobs_by_user ON jobs (user_id)`)}
}

// add inserts the row of newJob(n) with the given changes. It leaves out the columns that the table lacks.
func (f *legacyFile) add(n int, changes columns) {
	row := columns{
		"id": jobID(n).String(), "user_id": "user", "idempotent_key_hash": newJob(n).Request.Key().WireHash(),
		"url": "http://target.test/", "method": "POST", "body": "request", "webhook_url": "http://receiver.test/", "status": "queued",
		"created_at": n, "expires_at": time.Now().Add(time.Hour).UnixMilli(),
	}
	maps.Copy(row, changes)
	var names []string
	var values []any
	for name, value := range row {
		if !slices.Contains(laterColumns, name) || slices.Contains(f.later, name) {
			names, values = append(names, name), append(values, value)
		}
	}
	query := fmt.Sprintf(`INSERT INTO jobs (%s) VALUES (?%s)`, strings.Join(names, ", "), strings.Repeat(", ?", len(names)-1))
	_, err := f.db.ExecContext(f.t.Context(), query, values...)
	ok(f.t, err)
}

func (f *legacyFile) addWebhook(n int, status, body string) {
	f.add(n, columns{"url": "http://receiver.test/", "webhook_url": "", "webhook_delivery": 1, "status": status, "body": body})
}

func (f *legacyFile) migrate() *sqlitestore.Store {
	ok(f.t, f.db.Close())
	return open(f.t, f.path)
}

func completedBody(n int, body string) string {
	return fmt.Sprintf(`{"body":%q,"job_id":"%s","response_status":200,"status":"completed"}`, body, jobID(n))
}

func queued(t *testing.T, s store.Store, line job.Line) (numbers []int) {
	for _, e := range collect(t, s.Waiting(t.Context(), line)) {
		numbers = append(numbers, int(e.ID[15]))
	}
	return numbers
}

func wantWebhookBody(t *testing.T, s store.Store, n int, want string) {
	t.Helper()
	payload, err := s.Payload(t.Context(), jobID(n))
	ok(t, err)
	if got, err := webhook.Body(get(t, s, n), payload); string(got) != want || err != nil {
		t.Errorf("the webhook is %s, %v; want %s", got, err, want)
	}
}

func TestMigrationOfEveryColumnVariant(t *testing.T) {
	for n := range len(laterColumns) + 1 {
		t.Run(fmt.Sprint(n, " later columns"), func(t *testing.T) {
			f := newLegacyFile(t, laterColumns[:n]...)
			f.add(1, columns{"created_at": 9})
			f.add(2, columns{"status": "in_flight"})
			f.add(3, columns{"status": "completed", "result": `{"response_status":200,"content_type":"text/plain","body":"fu","body_truncated":true}`})
			f.addWebhook(13, "queued", completedBody(3, "full"))
			f.add(4, columns{"status": "failed"})
			f.addWebhook(14, "completed", fmt.Sprintf(`{"job_id":"%s","reason":"execution_deadline_exceeded","status":"failed"}`, jobID(4)))
			f.add(5, columns{"status": "completed", "expires_at": 1})
			s := f.migrate()

			if jobs, hooks := queued(t, s, job.Calls), queued(t, s, job.Deliveries); !slices.Equal(jobs, []int{2, 1}) || !slices.Equal(hooks, []int{3}) {
				t.Errorf("jobs %v and webhooks %v are queued", jobs, hooks)
			}
			wantWebhookBody(t, s, 3, completedBody(3, "full"))
			if x := get(t, s, 4); x.State.Reason != "execution_deadline_exceeded" || x.Webhook.State != job.WebhookDelivered {
				t.Errorf("the failed job is %+v", x)
			}
			for n := 1; n <= 4; n++ {
				again := newJob(n)
				again.ID = jobID(99)
				got, err := s.Insert(t.Context(), again, store.Default)
				if want := (store.Holder{ID: jobID(n), Payload: again.Request.Payload()}); err != nil || got.Holder == nil || *got.Holder != want {
					t.Errorf("the key of job %d gives %+v, %v", n, got.Holder, err)
				}
			}
			insert(t, s, newJob(5))
		})
	}
}

func TestMigrationKeepsRequestFields(t *testing.T) {
	f := newLegacyFile(t, laterColumns...)
	f.add(1, columns{
		"headers": `{"X-B":"2","a":"1"}`, "webhook_url": "", "execute_before": 1 << 50, "max_retries": 5, "attempts": 2, "webhook_max_retries": -1,
	})
	f.add(2, columns{"headers": "null", "body": nil, "max_retries": -1, "attempts": 7})
	s := f.migrate()
	hash := newJob(1).Request.Key().WireHash()
	want := &job.Job{ID: jobID(1), CreatedAt: 1, Deadline: 1 << 50, Request: job.Request{
		UserID: "user", KeyName: hash, KeyHashed: true, URL: "http://target.test/", Method: "POST", Body: []byte("request"),
		Headers: []job.Header{{Name: "a", Value: "1"}, {Name: "X-B", Value: "2"}}, ExecuteBefore: 1 << 50, MaxRetries: 3,
		TimeoutMS: job.UnsetTimeout, WebhookMaxRetries: new(-1),
	}}
	if got := get(t, s, 1).Job; !reflect.DeepEqual(got, want) || got.Request.Key().WireHash() != hash {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
	if got := get(t, s, 2).Job.Request; got.MaxRetries != -1 || got.Body != nil || got.Headers != nil || got.WebhookMaxRetries != nil {
		t.Errorf("got %+v", got)
	}
}

func TestMigratedKeysMatchOnlyTheirOwner(t *testing.T) {
	own, shared := job.Key{UserID: "a:b", Name: "c"}, job.Key{Scope: job.ScopeShared, Name: "c"}
	f := newLegacyFile(t)
	f.add(1, columns{"user_id": own.UserID, "idempotent_key_hash": own.WireHash()})
	f.add(2, columns{"idempotent_key_hash": shared.WireHash()})
	s, peer := f.migrate(), open(t, newPath(t))
	_, err := peer.Adopt(t.Context(), collect(t, s.Unfinished(t.Context())))
	ok(t, err)
	for key, want := range map[job.Key]job.ID{
		own: jobID(1), shared: jobID(2), {UserID: "a", Name: "b:c"}: {}, {UserID: own.UserID, Name: own.WireHash()}: {},
	} {
		for _, s := range []store.Store{s, peer} {
			if got, err := store.FindKey(t.Context(), s, key); got.ID != want || errors.Is(err, store.ErrNotFound) != want.IsZero() {
				t.Errorf("%+v belongs to %v, %v; want %v", key, got.ID, err, want)
			}
		}
	}
}

func TestMigrationLosesNoUnusualWork(t *testing.T) {
	f := newLegacyFile(t)
	f.addWebhook(11, "in_flight", completedBody(1, "its job has expired"))
	f.add(2, columns{"status": "in_flight"})
	f.addWebhook(12, "queued", completedBody(2, "its job was not marked as completed"))
	f.addWebhook(13, "queued", `{"event":"not a result"}`)
	f.add(4, columns{"url": ""})
	s := f.migrate()
	if jobs, hooks := queued(t, s, job.Calls), queued(t, s, job.Deliveries); !slices.Equal(jobs, []int{13}) || !slices.Equal(hooks, []int{4, 1, 2}) {
		t.Errorf("jobs %v and webhooks %v are queued", jobs, hooks)
	}
	wantWebhookBody(t, s, 1, completedBody(1, "its job has expired"))
	wantWebhookBody(t, s, 2, completedBody(2, "its job was not marked as completed"))
	if q := get(t, s, 13).Job.Request; q.URL != "http://receiver.test/" || string(q.Body) != `{"event":"not a result"}` {
		t.Errorf("got %+v", q)
	}
	if state := get(t, s, 4).State; state.Status != job.Failed || !strings.Contains(state.Reason, "url") {
		t.Errorf("the job without a URL is %+v", state)
	}
}

func TestMigrationCopiesTheFileOnce(t *testing.T) {
	f := newLegacyFile(t)
	f.add(1, nil)
	path := copyFiles(t, f.path) // the row is only in the WAL
	ok(t, os.WriteFile(path+".legacy", []byte("an earlier copy"), 0o600))
	for range 2 {
		s := open(t, path)
		get(t, s, 1)
		ok(t, s.Close())
	}
	var status string
	ok(t, rawDatabase(t, path+".legacy.2").QueryRowContext(t.Context(), `SELECT status FROM jobs`).Scan(&status))
	if _, err := os.Stat(path + ".legacy.3"); err == nil || status != "queued" || string(readFile(t, path+".legacy")) != "an earlier copy" {
		t.Errorf("a third copy: %v; status %q", err, status)
	}
}

func TestFailedMigrationChangesNothing(t *testing.T) {
	for text, bad := range map[string]columns{
		`row with id "7": job id must be 32`: {"id": "7"},
		`got "paused"`:                       {"status": "paused"},
		"headers must be a JSON object":      {"headers": "[1]"},
	} {
		f := newLegacyFile(t)
		f.add(1, nil)
		f.add(2, bad)
		ok(t, f.db.Close())
		_ = wantRefused(t, f.path, text)
	}
}

func TestLegacyFileInUseIsNotMigrated(t *testing.T) {
	f := newLegacyFile(t)
	if _, err := sqlitestore.Open(t.Context(), sqlitestore.Options{Path: f.path}); err == nil || !strings.Contains(err.Error(), "open elsewhere") {
		t.Errorf("got %v", err)
	}
}
