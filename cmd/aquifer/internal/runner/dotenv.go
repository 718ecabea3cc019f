package runner

import (
	"os"
	"path/filepath"
	"strings"
)

// dotenvFile is a file of environment variables that the command may load.
type dotenvFile struct {
	path string
	text []byte
}

// readDotenv reads the files that the command's arguments name, as in --env-file=prod.env, and those that a loader finds by itself.
// Loaders search upward from the working directory or from the script.
func readDotenv(command []string) (files []dotenvFile) {
	seen := make(map[string]bool)
	read := func(path string) {
		if !seen[path] && isFile(path) { // reading a pipe would take its content from the command
			text, _ := os.ReadFile(path) // the command cannot read it either
			files, seen[path] = append(files, dotenvFile{path, text}), true
		}
	}
	search := func(start string) {
		dir, _ := filepath.Abs(start)
		for below := ""; dir != below; below, dir = dir, filepath.Dir(dir) {
			read(filepath.Join(dir, ".env"))
			read(filepath.Join(dir, ".env.local"))
		}
	}
	search(".")
	for _, arg := range command {
		path := arg[strings.LastIndex(arg, "=")+1:]
		if name := filepath.Base(path); strings.HasPrefix(name, ".env") || strings.HasSuffix(name, ".env") {
			read(path)
		} else if isFile(path) {
			search(filepath.Dir(path))
		}
	}
	return files
}

func isFile(path string) bool {
	stat, err := os.Stat(path)
	return err == nil && stat.Mode().IsRegular()
}
