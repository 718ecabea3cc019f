package settings

import (
	"fmt"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/display"
)

const storePathVariable = "DB_PATH"

// CheckStorePath reports a store whose name ends in a carriage return. Releases up to v0.13.0 created one for an
// environment file with CRLF, and a node must not start without its jobs. written is the variable, and path its meaning.
func CheckStorePath(written, path string, r *Report) {
	misnamed := strings.TrimSuffix(written, "\r") + "\r"
	if written == "" || !exists(misnamed) {
		return
	}
	const problem = "the name of the store %q ends in the carriage return of an environment file with CRLF"
	switch {
	case !exists(path):
		r.AddError(storePathVariable, fmt.Errorf(problem+"; rename it in bash: %s", misnamed, renameCommand(misnamed, path)))
	case written == misnamed:
		r.AddError(storePathVariable, fmt.Errorf(problem+", and %q exists too; move away the one that you do not need, "+
			"and if you keep the first, rename it in bash: %s", misnamed, path, renameCommand(misnamed, path)))
	default: // the node has been using path
	}
}

// renameCommand also covers the files that SQLite keeps beside its database.
func renameCommand(misnamed, path string) string {
	prefix := display.ShellWord(strings.TrimSuffix(misnamed, "\r"))
	return fmt.Sprintf(`for f in %s$'\r'*; do mv -n -- "$f" %s"${f##*$'\r'}"; done`, prefix, display.ShellWord(path))
}
