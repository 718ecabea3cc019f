package settings

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/aquifer-fleet/aquifer/internal/disk/textfile"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	apiKeyEnvRule    = "the name of an environment variable that is set and not empty" //nolint:gosec // not a credential
	apiKeyFileRule   = "the path of a file"
	apiKeyHeaderRule = "the name of a header for credentials, such as X-Api-Key" //nolint:gosec // not a credential
)

var (
	// variableName matches the usual name of a variable, and no provider's API key.
	variableName = regexp.MustCompile(`^[$]?[{]?[A-Z_][A-Z0-9_]*[}]?$`)
	// assignment matches a line of an environment file, and no base64 with its padding.
	assignment = regexp.MustCompile(`^(export )?[A-Z][A-Z0-9]*_[A-Z0-9_]+=[^=]`)

	// transportHeaders describe the message or the connection, so the HTTP client replaces or removes them.
	transportHeaders = []string{"Connection", "Content-Length", "Content-Type", "Host", "Te", "Trailer", "Transfer-Encoding", "Upgrade"}
)

// apiKeyBlock holds the keys that give a url its API key.
type apiKeyBlock struct {
	APIKeyEnv    string `yaml:"api_key_env"`
	APIKeyFile   string `yaml:"api_key_file"`
	APIKeyHeader string `yaml:"api_key_header"`
}

// Environment holds the variables that api_key_env may name. A nil *Environment is the environment of the process.
type Environment struct{ vars map[string]string }

// Others returns the Environment of the variables that are not settings.
func (l List) Others(vars map[string]string) *Environment {
	others := maps.Clone(vars)
	for _, s := range l {
		delete(others, s.Name)
	}
	return &Environment{others}
}

func (e *Environment) get(name string) string {
	if e == nil {
		return os.Getenv(name) //nolint:forbidigo // FromEnv has not read the variables of a CONFIG_PATH that is set in code
	}
	return e.vars[name]
}

// readAPIKey returns the API key of the backend at path, or "" if it has none or the key cannot be read.
//
// A message omits the value of api_key_env or api_key_file if that may be the API key itself, pasted by mistake.
func (f File) readAPIKey(e backendBlock, path string, r *Report) routing.Secret {
	var text string
	var err error
	switch {
	case e.APIKeyEnv != "" && e.APIKeyFile != "":
		path += ".api_key_file"
		err = errors.New("a backend must have only one of api_key_env and api_key_file")
	case e.APIKeyEnv != "":
		path += ".api_key_env"
		text, err = f.readKeyVariable(e.APIKeyEnv)
	case e.APIKeyFile != "":
		path += ".api_key_file"
		text, err = f.readKeyFile(e.APIKeyFile)
	default:
		return ""
	}
	if err == nil {
		err = checkKeyText(text, e.APIKeyHeader)
	}
	if err != nil {
		r.AddError(path, err)
		return ""
	}
	return routing.Secret(text)
}

// keyRejected reports whether readAPIKey has failed for the backend at path.
func keyRejected(r *Report, path string) bool {
	return r.Has(path+".api_key_env") || r.Has(path+".api_key_file")
}

func (f File) readKeyVariable(name string) (string, error) {
	if text := trimKey(f.Environment.get(name)); text != "" {
		return text, nil
	}
	if !variableName.MatchString(name) {
		name = job.Redacted
	}
	return "", fmt.Errorf("the value must be %s, got %q", apiKeyEnvRule, name)
}

func (f File) readKeyFile(name string) (string, error) {
	path := name
	if !filepath.IsAbs(name) {
		path = filepath.Join(f.dir, name)
	}
	data, err := os.ReadFile(path) //nolint:gosec // the operator names the file
	if errors.Is(err, fs.ErrNotExist) && len(name) >= 20 && !strings.ContainsAny(name, `./\`) {
		return "", fmt.Errorf("the value must be the path of a file, and %s has none of that name", f.dir)
	}
	if err != nil {
		return "", err
	}
	if data, err = textfile.DecodeStrict(data); err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	text := trimKey(string(data))
	if text == "" {
		return "", fmt.Errorf("%s is empty", path)
	}
	return text, nil
}

// trimKey removes what editors and environment files leave around an API key.
func trimKey(text string) string {
	text, _ = unquote(strings.TrimSpace(strings.TrimPrefix(text, textfile.ByteOrderMark)))
	return strings.TrimSpace(text)
}

// checkKeyText returns an error, which does not quote the text, unless the text can be sent as an API key. With an explicit header
// it may start with a scheme, such as "Basic ".
func checkKeyText(text, header string) error {
	if header != "" {
		text = strings.Replace(text, " ", "", 1)
	}
	switch {
	case strings.ContainsAny(text, "\r\n"):
		return errors.New("the API key must be one line; give each API key a backend of its own")
	case assignment.MatchString(text):
		return errors.New("the API key must stand alone, without NAME= before it")
	case !visibleASCII.MatchString(text):
		return errors.New(`the API key must be ASCII without spaces; leave out "Bearer" and comments`)
	}
	return nil
}

// checkAPIKey reports an invalid API key or header of the backend at path.
func checkAPIKey(b routing.Backend, path string, r *Report) {
	header := b.APIKeyHeader
	if b.APIKey != "" {
		r.AddError(path+".APIKey", checkKeyText(string(b.APIKey), header))
	}
	switch {
	case header == "":
	case !httpguts.ValidHeaderFieldName(header):
		r.Reject(path+".api_key_header", apiKeyHeaderRule, job.Redacted) // it may be a whole header, with the API key
	case slices.Contains(transportHeaders, http.CanonicalHeaderKey(header)):
		r.Reject(path+".api_key_header", apiKeyHeaderRule, header)
	case b.APIKey == "" && !keyRejected(r, path):
		r.AddError(path+".api_key_header", errors.New("requires api_key_env or api_key_file"))
	}
}
