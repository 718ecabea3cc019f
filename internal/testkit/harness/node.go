package harness

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/aquifer-fleet/aquifer/internal/testkit/port"
)

// Node is a supervised aquifer process. It keeps its data, configuration and log in Dir.
type Node struct{ *Supervisor }

// NewNode prepares a node with a free port and the given YAML configuration. path names the binary.
func NewNode(name, path, dir, config string) (Node, error) {
	addr, err := port.Take()
	n := Node{&Supervisor{Name: name, Path: path, Dir: dir, Addr: addr}}
	n.Env = map[string]string{"AQUIFER_LISTEN": addr, "DB_PATH": n.Data(), "CONFIG_PATH": n.configPath()}
	return n, errors.Join(err, os.MkdirAll(dir, 0o700), n.WriteConfig(config))
}

// Data returns the directory of the node's store.
func (n Node) Data() string { return filepath.Join(n.Dir, "db") }

func (n Node) configPath() string { return filepath.Join(n.Dir, "config.yaml") }

// WriteConfig replaces the node's configuration file.
func (n Node) WriteConfig(yaml string) error {
	if err := os.WriteFile(n.configPath(), []byte(yaml), 0o600); err != nil {
		return fmt.Errorf("configuration of %s: %w", n.Name, err)
	}
	return nil
}
