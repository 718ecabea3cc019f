package textfile

import (
	"bytes"
	"errors"
	"io"
	"regexp"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"
)

var yamlComment = regexp.MustCompile(`(?m)(^|[ \t])#.*`)

// DecodeYAML is like DecodeStrict, but replaces the invalid bytes in comments. The caller reports syntax errors.
func DecodeYAML(file []byte) ([]byte, error) {
	raw, err := Decode(file)
	if err != nil || utf8.Valid(raw) {
		return raw, err
	}
	text := bytes.ToValidUTF8(raw, []byte(string(utf8.RuneError)))
	loader, err := yaml.NewLoader(bytes.NewReader(text))
	if err != nil {
		return nil, err
	}
	for {
		var doc yaml.Node
		switch err := loader.Load(&doc); {
		case errors.Is(err, io.EOF):
			return text, nil
		case err != nil: // an invalid byte may be the cause, such as a no-break space in the indentation
			return text, check(yamlComment.ReplaceAll(raw, nil))
		}
		if err := checkScalars(&doc); err != nil {
			return nil, err
		}
	}
}

// checkScalars returns an EncodingError for the first key or value under n in which a byte was replaced.
func checkScalars(n *yaml.Node) error {
	if strings.ContainsRune(n.Value, utf8.RuneError) {
		return EncodingError{Line: n.Line}
	}
	for _, child := range n.Content {
		if err := checkScalars(child); err != nil {
			return err
		}
	}
	return nil
}
