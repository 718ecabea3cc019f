package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
)

// An agent is a coding agent that a member of a team sets up from the output of aquifer token add.
type agent struct {
	name    string
	heading string // of its settings in that output
	host    string // the target of the team's route
	format  llmsim.Format
	script  string
	// readNote makes the agent read note.txt.
	readNote toolCall
}

// ownServer stands for a team's inference server, for which some agents need other settings.
const ownServer = "gpu.example.com"

func allAgents() []agent {
	const catNote = `{"command":"cat note.txt","description":"Read the note"}`
	codex := agent{
		name: "team-codex", heading: "Codex", host: openAIResponses.host, format: llmsim.OpenAIResponses{},
		script:   `codex exec --skip-git-repo-check --sandbox danger-full-access "Read the note"`,
		readNote: toolCall{"exec", `text(await tools.exec_command({cmd: "cat note.txt"}))`},
	}
	ownCodex := codex.onOwnServer(codex.format)
	ownCodex.readNote = toolCall{"exec_command", `{"cmd":"cat note.txt"}`} // an unknown model gets other tools
	opencode := agent{
		name: "team-opencode", heading: "opencode", host: openAIResponses.host, format: llmsim.OpenAIResponses{},
		script: `opencode run "Read the note"`, readNote: toolCall{"bash", catNote},
	}
	cline := agent{
		name: "team-cline", heading: "Cline", host: openAIChat.host, format: llmsim.OpenAI{},
		script: `cline --act "Read the note"`, readNote: toolCall{"run_commands", `{"commands":["cat note.txt"]}`},
	}
	claude := agent{
		name: "team-claude-code", heading: "Claude Code", host: anthropic.host, format: llmsim.Anthropic{},
		script: `claude --print "Read the note" --allowedTools Bash`, readNote: toolCall{"Bash", catNote},
	}
	geminiCLI := agent{
		name: "team-gemini-cli", heading: "Gemini CLI", host: gemini.host, format: llmsim.Gemini{},
		script:   `gemini --skip-trust --model ` + gemini.model + ` --prompt "Read the note"`,
		readNote: toolCall{"read_file", `{"file_path":"note.txt"}`},
	}
	return []agent{
		codex, opencode, cline, claude, geminiCLI,
		ownCodex, opencode.onOwnServer(llmsim.OpenAI{}), claude.onOwnServer(claude.format),
	}
}

func (a agent) onOwnServer(format llmsim.Format) agent {
	a.name, a.host, a.format = a.name+"-own-server", ownServer, format
	return a
}

// applySettings writes the agent's printed settings to the files that their headings name. It returns those that are commands.
func (a agent) applySettings(printed, home string) (commands string, err error) {
	for block := range strings.SplitSeq(printed, "\n## ") {
		heading, text, _ := strings.Cut(block, "\n")
		if !strings.HasPrefix(heading, a.heading+":") {
			continue
		}
		_, file, isFile := strings.Cut(heading, "~/")
		if !isFile || file == ".bashrc" {
			commands += text
			continue
		}
		path := filepath.Join(home, file)
		err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600))
	}
	return commands, err
}
