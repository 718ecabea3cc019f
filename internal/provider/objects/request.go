package objects

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"mime"
	"mime/multipart"
	"net/url"
	"slices"
	"strings"
)

const (
	// maxRefs allows for a batch of 50,000 lines with two files each.
	maxRefs  = 100_000
	maxDepth = 200
)

// Request is what a request says about objects.
type Request struct {
	// Refs has the objects that the request names. The value is false for an item whose content the request carries itself, and
	// whose ID the client may have made up.
	Refs map[Ref]bool
	// Stores reports whether the provider keeps the response or the completion.
	Stores bool

	op      Operation
	isBatch bool // the request uploads a file of requests
}

// Read finds the objects in a request. body is decoded. The error describes a request that may name further objects.
func Read(op Operation, query, contentType string, body []byte) (*Request, error) {
	r := &Request{Refs: map[Ref]bool{}, Stores: op.Kind != Completions, op: op}
	if op.Action == Use {
		r.Refs[op.Ref] = true
	}
	if err := r.readQuery(query); err != nil || op.rawUpload {
		return r, err
	}
	mediaType, parameters, _ := mime.ParseMediaType(contentType)
	// Some servers ignore Content-Type, so a form must not also be valid as JSON.
	if mediaType == "multipart/form-data" && bytes.HasPrefix(bytes.TrimSpace(body), []byte("--")) {
		err := r.readForm(body, parameters["boundary"])
		return r, err
	}
	if err := r.readJSON(bytes.NewBuffer(body), nil); err != nil {
		return r, fmt.Errorf("the body must be JSON or a multipart form: %w", err)
	}
	if r.isBatch && op.Kind == "uploads" {
		return r, errors.New(`purpose must not be "batch" for an upload in parts; send the file to /files`)
	}
	return r, nil
}

func (r *Request) readQuery(query string) error {
	parameters, err := url.ParseQuery(query)
	if err != nil {
		return fmt.Errorf("the query string must be well-formed: %w", err)
	}
	for name, values := range parameters {
		for _, value := range values {
			switch normalize(name) {
			case "method", "$httpmethod", "$httpheaders", "$req":
				return fmt.Errorf("the query must not override the request, got %.32q", name)
			case "uploadid":
				r.add(UploadSessions, value)
			case "callid": // joins a live call
				r.add(account, value)
			case "after", "afterid", "before", "beforeid":
				if r.op.Action == List {
					r.add(r.op.Kind, value)
				}
			default:
				r.addField(fieldPath(name), value)
			}
		}
	}
	return nil
}

// readForm reads the fields of a form, and then the files if they hold the requests of a batch.
func (r *Request) readForm(body []byte, boundary string) error {
	err := eachPart(body, boundary, func(part *multipart.Part) error {
		if part.FileName() != "" && part.FormName() != "purpose" {
			return nil
		}
		value, err := io.ReadAll(part)
		if path := fieldPath(part.FormName()); err == nil && jsontext.Value(value).IsValid(lenient) {
			err = r.readJSON(bytes.NewBuffer(value), path)
		} else {
			r.addField(path, string(value))
		}
		return errors.Join(err, r.checkSize())
	})
	if err != nil || !r.isBatch {
		return err
	}
	return eachPart(body, boundary, func(part *multipart.Part) error {
		if part.FileName() == "" && part.FormName() != "file" {
			return nil
		}
		if err := r.readJSON(part, nil); err != nil {
			return fmt.Errorf("the file of a batch must be JSON Lines: %w", err)
		}
		return nil
	})
}

func eachPart(body []byte, boundary string, read func(*multipart.Part) error) error {
	form := multipart.NewReader(bytes.NewReader(body), boundary)
	for {
		part, err := form.NextRawPart()
		if err == io.EOF { // a form that is cut off wraps io.EOF
			return nil
		}
		if err != nil {
			return fmt.Errorf("the form must be well-formed: %w", err)
		}
		encoding := strings.ToLower(part.Header.Get("Content-Transfer-Encoding"))
		if part.FormName() == "" || encoding == "base64" || encoding == "quoted-printable" {
			return fmt.Errorf("each part of the form must have a name and no transfer encoding, got %.200q", part.Header)
		}
		if err := read(part); err != nil {
			return err
		}
	}
}

// lenient accepts what providers do. Every value of a repeated name is read, because parsers differ in which one counts.
var lenient = json.JoinOptions(jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))

// readJSON reads any number of JSON values.
func (r *Request) readJSON(text io.Reader, path []string) error {
	d := jsontext.NewDecoder(text, lenient)
	path = slices.Grow(path, 16)
	for d.PeekKind() != 0 {
		if _, err := r.readValue(d, path); err != nil {
			return err
		}
	}
	if _, err := d.ReadToken(); !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

// readValue reads the value at a path of normalized names, in which arrays do not appear. It reports whether the value has any text.
func (r *Request) readValue(d *jsontext.Decoder, path []string) (hasText bool, _ error) {
	if d.StackDepth() > maxDepth {
		return false, fmt.Errorf("at most %d levels may be nested", maxDepth)
	}
	name := nameAt(path, 0)
	if isClientData(path) || d.PeekKind() == '"' && !mayRefer(name) {
		value, err := d.ReadValue()
		return len(value) > len(`""`) && value.Kind() != 'n', err
	}
	token, err := d.ReadToken()
	if err != nil {
		return false, err
	}
	switch token.Kind() {
	case '"':
		r.addField(path, token.String())
		return true, r.checkSize()
	case '{':
		return r.readObject(d, path)
	case '[':
		for d.PeekKind() != ']' {
			found, err := r.readValue(d, path)
			if err != nil {
				return false, err
			}
			hasText = hasText || found
		}
		_, err = d.ReadToken()
	case 't', 'f':
		if len(path) == 1 && name == "store" {
			r.Stores = token.Bool()
		}
	}
	return hasText, err
}

// readObject is readValue after the opening brace. The provider looks up an input item that has an ID and no content, whatever its type.
func (r *Request) readObject(d *jsontext.Decoder, path []string) (hasText bool, _ error) {
	isItem := slices.Contains([]string{"input", "items", "item"}, nameAt(path, 0))
	var ids []string
	var isReference bool
	for d.PeekKind() != '}' {
		token, err := d.ReadToken()
		if err != nil {
			return false, err
		}
		name := normalize(token.String())
		if isItem && (name == "id" || name == "type") && d.PeekKind() == '"' {
			if token, err = d.ReadToken(); err != nil {
				return false, err
			}
			if name == "id" {
				ids = append(ids, token.String())
			}
			isReference = isReference || token.String() == "item_reference"
			continue
		}
		found, err := r.readValue(d, append(path, name))
		if err != nil {
			return false, err
		}
		hasText = hasText || found && name != "status" && name != "summary"
	}
	for _, id := range ids {
		ref := Ref{Items, id}
		r.Refs[ref] = r.Refs[ref] || isReference || !hasText
	}
	_, err := d.ReadToken()
	return hasText, errors.Join(err, r.checkSize())
}

func (r *Request) checkSize() error {
	if len(r.Refs) > maxRefs {
		return fmt.Errorf("a request must name at most %d objects", maxRefs)
	}
	return nil
}
