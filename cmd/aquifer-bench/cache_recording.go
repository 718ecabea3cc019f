package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
)

// recordedAgents returns agents that replay a file with one llmsim.Session on each line.
func recordedAgents(g *llmsim.Generator, path string, agents int) ([]llmsim.Script, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	var sessions []llmsim.Session
	empty := func(t llmsim.RecordedTurn) bool { return t.Prompt < 1 }
	for decoder := json.NewDecoder(file); ; {
		var s llmsim.Session
		err := decoder.Decode(&s)
		switch {
		case errors.Is(err, io.EOF) && len(sessions) > 0:
			return g.Replay(sessions, agents), nil
		case err != nil:
			return nil, fmt.Errorf("%s: session %d: %w", path, len(sessions)+1, err)
		case len(s.Turns) == 0, slices.ContainsFunc(s.Turns, empty):
			return nil, fmt.Errorf("%s: session %d must have turns, each with a positive prompt, got %+v", path, len(sessions)+1, s.Turns)
		}
		sessions = append(sessions, s)
	}
}
