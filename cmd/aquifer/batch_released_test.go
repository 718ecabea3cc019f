//go:build unix

package main

import (
	"archive/zip"
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestBatchContinuesTheFilesOfV040(t *testing.T) { checkReleasedBatchFiles(t, "v0.4.0") }
func TestBatchContinuesTheFilesOfV050(t *testing.T) { checkReleasedBatchFiles(t, "v0.5.0") }
func TestBatchContinuesTheFilesOfV060(t *testing.T) { checkReleasedBatchFiles(t, "v0.6.0") }
func TestBatchContinuesTheFilesOfV070(t *testing.T) { checkReleasedBatchFiles(t, "v0.7.0") }
func TestBatchContinuesTheFilesOfV080(t *testing.T) { checkReleasedBatchFiles(t, "v0.8.0") }
func TestBatchContinuesTheFilesOfV090(t *testing.T) { checkReleasedBatchFiles(t, "v0.9.0") }

func TestBatchContinuesTheFilesOfV0100(t *testing.T) { checkReleasedBatchFiles(t, "v0.10.0") }
func TestBatchContinuesTheFilesOfV0110(t *testing.T) { checkReleasedBatchFiles(t, "v0.11.0") }
func TestBatchContinuesTheFilesOfV0120(t *testing.T) { checkReleasedBatchFiles(t, "v0.12.0") }
func TestBatchContinuesTheFilesOfV0130(t *testing.T) { checkReleasedBatchFiles(t, "v0.13.0") }

func checkReleasedBatchFiles(t *testing.T, release string) {
	archive, err := zip.OpenReader("../../node/systemtest/storage/testdata/released/" + release + "/command.zip")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = archive.Close() }()
	w := newBatchWorld(t)
	if err := os.CopyFS(w.dir, archive); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		args, sent string
		code       int
	}{
		{"finished.csv -o finished-out.csv --model m --prompt {text}", "bad", 3},
		{"finished.jsonl -o finished-out.jsonl", "bad", 3},
		{"stopped.csv -o stopped-out.csv --model m --prompt {text}", "later", 0},
	} {
		args := strings.Fields("batch " + tt.args)
		cmd := w.command(args...)
		cmd.Stderr = new(bytes.Buffer)
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		w.expectExit(cmd, tt.code, "1 from earlier runs")
		output, _ := os.ReadFile(filepath.Join(w.dir, args[3]))
		w.mu.Lock()
		if sent := strings.Join(w.prompts, " "); sent != tt.sent || !bytes.Contains(output, []byte("A,")) && !bytes.Contains(output, []byte(`"A"`)) {
			t.Errorf("%s: sent %q, and wrote %s", tt.args, sent, output)
		}
		w.prompts = nil
		w.mu.Unlock()
	}
}
