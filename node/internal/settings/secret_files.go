package settings

import (
	"errors"
	"fmt"
	"os"
	"reflect"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/disk/textfile"
	"github.com/aquifer-fleet/aquifer/internal/disk/tokenfile"
)

// fileSuffix turns the name of a secret into that of the variable with its file.
const fileSuffix = "_FILE"

// hasFileForm reports whether ReadSecretFiles reads the setting's file. ReadTokens reads those of the tokens.
func (s Setting) hasFileForm() bool { return s.secret != "" && !strings.HasSuffix(s.Name, "_TOKENS") }

// ReadSecretFiles sets the variable of each secret NAME to the contents of the file in NAME_FILE.
func (l List) ReadSecretFiles(vars map[string]string, r *Report) {
	for _, s := range l {
		name := s.Name + fileSuffix
		path := Setting{Unit: "path"}.clean(vars[name])
		switch {
		case path == "" || !s.hasFileForm():
		case vars[s.Name] != "":
			r.AddError(name, errors.New("must not be set along with "+s.Name))
		case s.value.Kind() == reflect.Slice:
			list, err := ReadSecrets(path)
			r.AddError(name, err)
			vars[s.Name] = strings.Join(list, ",")
		default:
			text, err := readSecret(path)
			r.AddError(name, err)
			vars[s.Name] = text
		}
	}
}

// ReadSecrets returns the secrets in a file with the format of a token file. It fails if there is none.
func ReadSecrets(path string) (list []string, _ error) {
	file, err := tokenfile.Read(path)
	if err != nil {
		return nil, err
	}
	for _, e := range file.Entries() {
		if assignment.MatchString(e.Text) && strings.HasPrefix(strings.TrimPrefix(e.Text, "export "), prefix) {
			return nil, fmt.Errorf("line %d of %s must hold only the secret, without NAME= before it", e.Line, path)
		}
		list = append(list, e.Text)
	}
	if len(list) == 0 {
		return nil, fmt.Errorf("%s has no secret", path)
	}
	return list, nil
}

func readSecret(path string) (string, error) {
	data, err := os.ReadFile(path) //nolint:gosec // the operator names the file
	if err != nil {
		return "", err
	}
	if data, err = textfile.DecodeStrict(data); err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	text := trimKey(string(data))
	if text == "" || strings.ContainsAny(text, "\r\n") {
		return "", fmt.Errorf("%s must have exactly one line, with the secret", path)
	}
	return text, nil
}

// Source returns the variable from which a setting has its value: its own, or its _FILE form.
func (l List) Source(vars map[string]string, name string) string {
	if vars[name+fileSuffix] != "" && l.isFileForm(name+fileSuffix) {
		return name + fileSuffix
	}
	return name
}

func (l List) isFileForm(name string) bool {
	secret, ok := strings.CutSuffix(name, fileSuffix)
	i := l.index(secret)
	return ok && i >= 0 && l[i].hasFileForm()
}
