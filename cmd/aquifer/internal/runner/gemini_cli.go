package runner

import (
	"bytes"
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

const geminiNotice = "using --intercept, because Gemini CLI rejects another base URL until its settings.json selects a way to authenticate"

// rejectsBaseURL reports whether a command starts a Gemini CLI that derives its way to authenticate from the environment. With
// GOOGLE_GEMINI_BASE_URL it derives one that its own validation rejects. No variable selects another, and it ignores a file of
// defaults that root does not own.
func rejectsBaseURL(command []string, env environment) bool {
	if !slices.ContainsFunc(strings.Fields(strings.Join(command, " ")), isGeminiCLI) {
		return false
	}
	home := cmp.Or(env["GEMINI_CLI_HOME"], env["HOME"])
	settings, _ := os.ReadFile(filepath.Join(home, ".gemini", "settings.json")) // a new user has none
	return !bytes.Contains(settings, []byte(`"selectedType"`))
}

func isGeminiCLI(word string) bool {
	if filepath.Base(word) != "gemini" {
		return strings.Contains(word, "@google/gemini-cli")
	}
	_, err := exec.LookPath(word)
	return err == nil
}
