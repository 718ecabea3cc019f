// Command install runs a command with the address of a simulated OpenAI API, and checks how many calls the API has executed.
// .ci/install-source uses it.
package main

import (
	"flag"
	"fmt"
	"io"
	"net/http/httptest"
	"os"
	"os/exec"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
)

const apiKey = "test-key"

func main() {
	calls := flag.Int("calls", 0, "number of calls that the API must execute")
	flag.Parse()
	if err := run(os.Stdout, *calls, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "e2e-install:", err)
		os.Exit(1)
	}
}

func run(out io.Writer, calls int, command []string) error {
	if len(command) == 0 {
		return fmt.Errorf("usage: %s -calls N COMMAND", os.Args[0])
	}
	// The quota is so low that a burst succeeds only if it is paced.
	quota := &llmsim.Quota{Style: llmsim.OpenAI{}, Requests: llmsim.Window(10, time.Second, time.Second), Tokens: llmsim.PerMinute(2_000_000)}
	model := &llmsim.Model{Limiter: quota, Generate: func(c *llmsim.Call) {
		c.Text, c.InputTokens, c.OutputTokens = []string{"Hello"}, 8, 1
	}}
	server := httptest.NewServer(&llmsim.Server{Format: llmsim.OpenAI{}, APIKey: apiKey, Models: map[string]*llmsim.Model{"small": model}})
	defer server.Close()

	cmd := exec.Command(command[0], command[1:]...)
	cmd.Env = append(os.Environ(), "OPENAI_BASE_URL="+server.URL+"/v1", "OPENAI_API_KEY="+apiKey)
	cmd.Stdout, cmd.Stderr = out, os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s: %w", cmd, err)
	}
	counts := model.Counts()
	if counts.Executed != calls {
		return fmt.Errorf("%s: the API executed %d calls, want %d", cmd, counts.Executed, calls)
	}
	fmt.Fprintf(out, "ok: the API executed %d calls and rejected %d\n", counts.Executed, counts.Rejected)
	return nil
}
