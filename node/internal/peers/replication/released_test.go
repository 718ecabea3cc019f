package replication_test

import (
	"compress/gzip"
	"encoding/hex"
	"os"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// The fixtures of the releases, and the addresses in their jobs.
const (
	fixturesV030     = "testdata/v0.3.0/"
	fixturesV040     = "testdata/v0.4.0/"
	fixturesV050     = "testdata/v0.5.0/"
	releasedTarget   = "127.0.0.1:9000"
	releasedReceiver = "127.0.0.1:9001"
)

func TestCopiesOfV030AreAdoptedAndTheirWorkRuns(t *testing.T) { checkReleasedCopies(t, fixturesV030) }
func TestCopiesOfV040AreAdoptedAndTheirWorkRuns(t *testing.T) { checkReleasedCopies(t, fixturesV040) }
func TestCopiesOfV050AreAdoptedAndTheirWorkRuns(t *testing.T) { checkReleasedCopies(t, fixturesV050) }

func checkReleasedCopies(t *testing.T, fixtures string) {
	w := newWorld(t)
	commands, err := os.ReadFile(fixtures + "copies.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(commands)) {
		command := strings.Split(strings.TrimSuffix(line, "\n"), " ")
		for i := 2; i < len(command); i++ {
			value, err := hex.DecodeString(command[i])
			if err != nil {
				t.Fatal(err)
			}
			command[i] = string(value)
		}
		w.Do(command...)
	}
	w.start("a", "AQUIFER_REPLICATION_KEYS="+strings.Repeat("k", 32)).checkReleasedJobs()
}

func TestBackupsOfV030RestoreAndTheirWorkRuns(t *testing.T) { checkReleasedBackups(t, fixturesV030) }
func TestBackupsOfV040RestoreAndTheirWorkRuns(t *testing.T) { checkReleasedBackups(t, fixturesV040) }
func TestBackupsOfV050RestoreAndTheirWorkRuns(t *testing.T) { checkReleasedBackups(t, fixturesV050) }

func checkReleasedBackups(t *testing.T, fixtures string) {
	for _, backend := range []string{"pebble", "sqlite"} {
		t.Run(backend, func(t *testing.T) {
			w := newWorld(t)
			file, err := os.Open(fixtures + backend + ".tar.gz")
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = file.Close() }()
			archive, err := gzip.NewReader(file)
			if err != nil {
				t.Fatal(err)
			}
			a := w.member("a", "AQUIFER_STORE_BACKEND="+backend)
			a.dir = restore(t, archive)
			a.run()
			defer a.stop()
			if _, err := a.ResumeTarget(t.Context(), releasedTarget); err != nil {
				t.Fatal(err)
			}
			a.checkReleasedJobs()
		})
	}
}

// checkReleasedJobs checks that the queued job runs, that both webhooks arrive, and that all three keys are kept.
func (m *member) checkReleasedJobs() {
	t := m.w.t
	m.w.awaitWebhooks(2)
	for _, key := range []string{"completed", "undelivered", "queued"} {
		got, err := m.Submit(t.Context(), client.Submission{
			UserID: "ada", IdempotentKey: key, Method: "POST", URL: "http://" + releasedTarget + "/" + key, Body: []byte("request"),
			Headers: map[string]string{"Authorization": apiKey},
		})
		if err != nil || !got.Duplicate || got.PayloadMismatch {
			t.Errorf("a repeat of %s got %+v, %v", key, got, err)
		}
	}
	m.w.checkSentOnce(1)
}
