package replay

import (
	"bytes"
	"os"
	"testing"
)

// The script node/internal/peers/replication/testdata/v0.3.0/write.sh made the file with a real run. It must never change.
func TestFileOfV030IsReplayed(t *testing.T) {
	data, err := os.ReadFile("testdata/v0.3.0.responses")
	if err != nil {
		t.Fatal(err)
	}
	l, _ := open(t, data)
	key := KeyOf("POST", "http://127.0.0.1:9000/v1/chat/completions?key=rotated&version=1", "application/json", []byte(`{"model":"large"}`))
	if got, ok := l.Get(l.Claim(key)); !ok || got.Status != 200 || string(got.Body) != "the whole response of the target" {
		t.Errorf("got %+v, %t", got, ok)
	}
}

func TestFileOfV040IsReplayed(t *testing.T) { checkReleasedFile(t, "testdata/v0.4.0.responses") }
func TestFileOfV050IsReplayed(t *testing.T) { checkReleasedFile(t, "testdata/v0.5.0.responses") }
func TestFileOfV060IsReplayed(t *testing.T) { checkReleasedFile(t, "testdata/v0.6.0.responses") }
func TestFileOfV070IsReplayed(t *testing.T) { checkReleasedFile(t, "testdata/v0.7.0.responses") }
func TestFileOfV080IsReplayed(t *testing.T) { checkReleasedFile(t, "testdata/v0.8.0.responses") }
func TestFileOfV090IsReplayed(t *testing.T) { checkReleasedFile(t, "testdata/v0.9.0.responses") }

func TestFileOfV0100IsReplayed(t *testing.T) { checkReleasedFile(t, "testdata/v0.10.0.responses") }
func TestFileOfV0110IsReplayed(t *testing.T) { checkReleasedFile(t, "testdata/v0.11.0.responses") }
func TestFileOfV0120IsReplayed(t *testing.T) { checkReleasedFile(t, "testdata/v0.12.0.responses") }
func TestFileOfV0130IsReplayed(t *testing.T) { checkReleasedFile(t, "testdata/v0.13.0.responses") }

// The scripts under node/systemtest/storage/testdata/released made these files with real runs. They must never change.
func checkReleasedFile(t *testing.T, path string) {
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	l, _ := open(t, data)
	body := []byte(`{"messages":[{"content":"a"}],"model":"m","user":"bob"}`) // in another order, and for another user
	got, ok := l.Get(l.ClaimCall("POST", "http://127.0.0.1:9000/v1/chat/completions", "application/json", body))
	if !ok || got.Status != 200 || !bytes.Contains(got.Body, []byte(`"content": "A"`)) {
		t.Errorf("got %+v, %t", got, ok)
	}
}
