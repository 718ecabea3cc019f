// Package fleetfiles writes the folder of aquifer init.
//
// The nodes' environment files are the record of the fleet. A later run edits single lines, so that the operator's changes
// stay, and it never replaces a secret.
//
// A new node's file is a copy of a peer's. A DB_PATH that names the peer gets the new ID instead, and one that two nodes of a
// machine would share gets a folder for the new node. An edit that fits only the peer, such as its gossip address, returns to the
// default with a note. A new fleet gets a random AQUIFER_FLEET_NAME, which added nodes copy.
package fleetfiles

import (
	"cmp"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/deploy"
	"github.com/aquifer-fleet/aquifer/internal/disk/textfile"
	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
)

const (
	valkeyFile = "secrets/valkey-url"
	// idsFile lists every ID that a node has had. A new node with that of a removed one would hide the loss of its jobs.
	idsFile = "node-ids"
	// UnitFile is the systemd unit of all nodes. It gives a node stopMarginSeconds more than its shutdown may take.
	UnitFile          = "aquifer@.service"
	stopMarginSeconds = 15
)

// Fleet is the contents of a folder.
type Fleet struct {
	Nodes []*Node
	// Notes say what the operator must check, such as an edit that an added node lacks. They are complete after Write.
	Notes []string

	dir       string
	usedIDs   []string
	isNew     bool   // the folder has no node yet
	valkeyURL string // empty unless this run turns replication on
}

// Plan reads a folder, which need not exist, and adds the hosts to its fleet. valkeyURL may be empty. It writes nothing.
func Plan(dir string, hosts []string, valkeyURL string) (*Fleet, error) {
	added, err := parseHosts(hosts)
	if err != nil {
		return nil, err
	}
	f := &Fleet{dir: dir, valkeyURL: valkeyURL}
	if err := f.read(); err != nil {
		return nil, err
	}
	for _, n := range added {
		if err := f.add(n); err != nil {
			return nil, err
		}
	}
	if len(f.Nodes) == 0 {
		return nil, errors.New("name a folder and at least one host, such as: aquifer init fleet ord=10.0.0.1")
	}
	if err := f.checkValkey(); err != nil {
		return nil, fmt.Errorf("--valkey: %w", err)
	}
	f.createFiles()
	for _, n := range f.Nodes {
		f.configure(n)
	}
	return f, nil
}

func (f *Fleet) read() error {
	entries, err := os.ReadDir(f.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if len(entries) > 0 && !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == "secrets" }) {
		return fmt.Errorf("the folder must be new, or one that aquifer init has written and that still has its secrets, got %q", f.dir)
	}
	for _, e := range entries {
		if id, ok := strings.CutSuffix(e.Name(), ".env"); ok {
			env, err := f.readFile(e.Name())
			if err != nil {
				return err
			}
			if n := nodeOf(id, env); n != nil {
				f.Nodes = append(f.Nodes, n)
				f.usedIDs = append(f.usedIDs, id)
			}
		}
	}
	f.isNew = len(f.Nodes) == 0
	ids, err := f.readFile(idsFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f.usedIDs = append(f.usedIDs, strings.Fields(ids)...)
	return nil
}

func (f *Fleet) checkValkey() error {
	if f.valkeyURL == "" {
		return nil
	}
	if err := link.Check(f.valkeyURL); err != nil {
		return err
	}
	if u, err := url.Parse(f.valkeyURL); err == nil && isLoopback(u.Hostname()) && !isLoopback(f.Nodes[0].host) {
		return fmt.Errorf("all nodes must reach the same server, got the host %q", u.Hostname())
	}
	if stored, err := f.readFile(valkeyFile); err == nil && strings.TrimSpace(stored) != f.valkeyURL {
		return fmt.Errorf("%s has another URL, and aquifer init changes no secret; edit that file", filepath.Join(f.dir, valkeyFile))
	}
	return nil
}

// Replicates reports whether the nodes copy their jobs to Valkey.
func (f *Fleet) Replicates() bool { return get(f.Nodes[0].env, "AQUIFER_REPLICATION") == "valkey" }

// createFiles sets the environment files of the added nodes. Each starts as a copy of a peer's, if the fleet has one.
func (f *Fleet) createFiles() {
	name := strings.ToLower(rand.Text()[:12])
	if f.isNew && len(f.usedIDs) > len(f.Nodes) {
		f.notef("No node's file was left to copy, so the fleet has a new AQUIFER_FLEET_NAME and none of your edits.")
	}
	for _, n := range f.Nodes {
		switch {
		case f.isNew:
			n.env = deploy.NodeEnv
			n.set("AQUIFER_FLEET_NAME", name)
			f.setOwnSettings(n)
		case n.Added:
			f.adoptEdits(n)
		}
	}
}

// setOwnSettings sets what differs between nodes.
func (f *Fleet) setOwnSettings(n *Node) {
	n.set(nodeIDVar, n.ID)
	n.set("AQUIFER_REGION", n.Region)
	n.set(listenVar, n.bind(n.port))
	n.set(storeVar, "data/"+n.ID+"/aquifer.db")
	n.set("AQUIFER_CLUSTER_SELF_ADDR", n.URL())
	n.set(bindVar, n.bind(n.port-gossipOffset))
	n.set(joinVar, strings.Join(f.seeds(n.Region), ","))
}

// configure adds the fleet's regions and its Valkey to a node's environment file.
func (f *Fleet) configure(n *Node) {
	before := n.env
	f.listRegions(n)
	if f.valkeyURL != "" && get(n.env, "AQUIFER_REPLICATION") == "" {
		n.set("AQUIFER_VALKEY_URL_FILE", valkeyFile)
		n.set("AQUIFER_REPLICATION", "valkey")
		n.set("AQUIFER_REPLICATION_KEYS_FILE", "secrets/replication-keys")
		n.set("AQUIFER_REMOTE_IDEMPOTENCY_ENABLED", "true")
	}
	n.Changed = !n.Added && n.env != before
}

// listRegions adds the missing seeds to a node's list of regions. A running node needs only new regions, because it learns their members.
func (f *Fleet) listRegions(n *Node) {
	listed := splitList(get(n.env, "AQUIFER_REGIONS"))
	list := slices.Clone(listed)
	for _, p := range f.Nodes {
		seed := p.Region + "=" + p.URL()
		known := slices.ContainsFunc(listed, func(entry string) bool { return strings.HasPrefix(entry, p.Region+"=") })
		if !known || n.Added && !slices.Contains(listed, seed) {
			list = append(list, seed)
		}
	}
	if len(f.Regions()) > 1 && len(list) > len(listed) {
		n.set("AQUIFER_REGIONS", strings.Join(list, ","))
	}
}

func splitList(list string) []string {
	return strings.FieldsFunc(list, func(c rune) bool { return c == ',' || c == ' ' })
}

// namesIn returns the sorted names of the variables in an environment file.
func namesIn(env string) (names []string) {
	for _, match := range variable(`(\w+)`).FindAllStringSubmatch(env, -1) {
		names = append(names, match[1])
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func variable(name string) *regexp.Regexp {
	return regexp.MustCompile(`(?m)^(?:export +)?` + name + `=([^\r\n]*)`)
}

// get returns the value of a variable in an environment file, or "".
func get(env, name string) (value string) {
	for _, match := range variable(name).FindAllStringSubmatch(env, -1) {
		value = strings.Trim(match[1], `"' `)
	}
	return value
}

func (n *Node) set(name, value string) {
	if line := variable(name); line.MatchString(n.env) {
		n.env = line.ReplaceAllLiteralString(n.env, name+"="+value)
	} else {
		n.env = strings.TrimRight(n.env, "\r\n") + "\n" + name + "=" + value + "\n"
	}
}

func (n *Node) unset(name string) {
	n.env = regexp.MustCompile(variable(name).String()+`\r?\n?`).ReplaceAllString(n.env, "")
}

// Write writes the folder. The secrets come first, so that a repeated run finishes an interrupted one.
func (f *Fleet) Write() error {
	if err := os.MkdirAll(filepath.Join(f.dir, "secrets"), 0o700); err != nil {
		return err
	}
	for name, text := range f.initialFiles() {
		if _, err := os.Lstat(filepath.Join(f.dir, name)); errors.Is(err, fs.ErrNotExist) {
			if err := f.writeFile(name, text, os.Link); err != nil {
				return err
			}
		}
	}
	for _, n := range f.Nodes {
		if n.Added || n.Changed {
			if err := f.writeFile(n.ID+".env", n.env, os.Rename); err != nil {
				return err
			}
		}
	}
	for _, region := range f.Regions() {
		if err := f.writeFrontDoor(region); err != nil {
			return err
		}
	}
	if err := f.writeUnit(); err != nil {
		return err
	}
	slices.Sort(f.usedIDs)
	return f.writeFile(idsFile, strings.Join(slices.Compact(f.usedIDs), "\n")+"\n", os.Rename)
}

// initialFiles returns the files that are never replaced. A fleet that has nodes gets no new secret, which they would reject.
func (f *Fleet) initialFiles() map[string]string {
	files := map[string]string{"owner.lua": deploy.OwnerLua}
	if f.valkeyURL != "" {
		files[valkeyFile] = f.valkeyURL + "\n"
	}
	if !f.isNew {
		return files
	}
	files["aquifer.yaml"] = deploy.YAML
	files[".gitignore"] = "/secrets/\n/data/\n"
	for _, name := range []string{"peer-secret", "gossip-key", "replication-keys"} {
		key := make([]byte, 32)
		_, _ = rand.Read(key) // never fails
		files["secrets/"+name] = base64.StdEncoding.EncodeToString(key) + "\n"
	}
	for _, name := range []string{"api-tokens", "admin-tokens"} {
		files["secrets/"+name] = "aq-" + strings.ToLower(rand.Text()+rand.Text()) + "\n"
	}
	return files
}

// writeUnit writes the systemd unit, and raises its stop timeout above the nodes' shutdown timeouts.
func (f *Fleet) writeUnit() error {
	before, err := f.readFile(UnitFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	text := cmp.Or(before, deploy.Unit)
	for _, n := range f.Nodes {
		needed := atoi(get(n.env, "AQUIFER_SHUTDOWN_TIMEOUT_SECONDS")) + stopMarginSeconds
		if limit := atoi(get(text, "TimeoutStopSec")); limit > 0 && limit < needed {
			text = variable("TimeoutStopSec").ReplaceAllString(text, fmt.Sprint("TimeoutStopSec=", needed))
		}
	}
	if before != "" && text != before {
		f.notef("%s has a longer TimeoutStopSec. Install it again on each host.", UnitFile)
	}
	return f.updateFile(UnitFile, before, text)
}

func (f *Fleet) updateFile(name, before, text string) error {
	if text == before {
		return nil
	}
	return f.writeFile(name, text, os.Rename)
}

func (f *Fleet) readFile(name string) (string, error) {
	data, err := os.ReadFile(filepath.Join(f.dir, name)) //nolint:gosec // the operator names the folder
	if err != nil {
		return "", err
	}
	data, err = textfile.Decode(data)
	return string(data), err
}

// writeFile writes a whole file with the mode 0600, or none. publish is os.Rename, or os.Link, which fails if the file exists.
func (f *Fleet) writeFile(name, text string, publish func(from, to string) error) error {
	temp, err := os.CreateTemp(filepath.Join(f.dir, "secrets"), ".new-")
	if err != nil {
		return err
	}
	defer os.Remove(temp.Name())
	_, err = temp.WriteString(text)
	if err := errors.Join(err, temp.Sync(), temp.Close()); err != nil {
		return err
	}
	return publish(temp.Name(), filepath.Join(f.dir, name))
}
