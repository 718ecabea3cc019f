package batchapi

import (
	"cmp"
	"errors"
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/batches"
)

const (
	// maxFormBytes leaves room for the boundaries and the other fields of a form.
	maxFormBytes = batchwire.MaxFileBytes + 16<<10
	// maxFieldBytes limits the name of a file, and what is read of a field.
	maxFieldBytes = 1 << 10
	// uploadBufferBytes is how much of a file is in memory between two writes to the store.
	uploadBufferBytes = 1 << 20
)

// upload serves POST files.
func (c *Call) upload(w http.ResponseWriter) (int, error) {
	if err := c.checkPurpose(w); err != nil {
		return 0, err
	}
	c.memory.Close() // the decoder of checkPurpose is gone
	body := newTimedBody(w, c.Unread().Body)
	f, err := c.openForm(body, maxFormBytes)
	if err == nil {
		err = c.api.Service.CheckUpload(c.r.Context(), c.owner, max(c.r.ContentLength, 0))
	}
	if err != nil {
		return 0, err
	}
	part, err := f.nextFile()
	if err != nil {
		return 0, err
	}
	if part == nil {
		return 0, invalid("file is required")
	}
	content := filePart{c.memory.Reader(http.MaxBytesReader(nil, part, batchwire.MaxFileBytes), uploadBufferBytes)}
	file, err := c.api.Service.Upload(c.r.Context(), c.owner, content, func() (batches.Upload, error) {
		upload, err := f.finish(part.FileName())
		if err == nil {
			body.stop()
		}
		return upload, err
	})
	return respond(w, file, err)
}

// checkPurpose returns ErrForProvider if an upload is not for a batch. It records what it reads, which includes the file if the
// purpose follows that, as it does with OpenAI's SDK for Node.
func (c *Call) checkPurpose(w http.ResponseWriter) error {
	if c.reserved {
		return nil
	}
	body := newTimedBody(w, c.r.Body)
	f, err := c.openForm(io.TeeReader(body, &c.recorded), max(maxFormBytes, c.route.MaxBodyBytes))
	for more := true; err == nil && more && f.purpose == ""; {
		var part *multipart.Part
		part, err = f.next()
		more = part != nil
	}
	switch {
	case err != nil:
		return err
	case f.purpose == batchwire.PurposeInput, f.purpose == "" && !c.isAnthropic():
		return nil
	}
	body.stop()
	return ErrForProvider
}

// isAnthropic reports whether the request comes from a client of Anthropic, whose Files API has the same paths but no purposes.
func (c *Call) isAnthropic() bool { return c.r.Header.Get("Anthropic-Version") != "" }

// form reads the form of an upload. Its errors are faults.
type form struct {
	parts *multipart.Reader
	// The fields that have been read so far.
	purpose, anchor, seconds string
}

// openForm starts to read body, which has the call's headers and at most limit bytes.
func (c *Call) openForm(body io.Reader, limit int64) (*form, error) {
	r := c.r
	if r.ContentLength > limit {
		return nil, fileTooLarge(r.ContentLength)
	}
	contentType := r.Header.Get("Content-Type")
	mediaType, params, _ := mime.ParseMediaType(contentType) // both are empty after an error
	if mediaType != "multipart/form-data" || params["boundary"] == "" {
		return nil, invalid("Content-Type must be multipart/form-data with a boundary, got %.100q", contentType)
	}
	content, err := c.decode(body, limit)
	if err != nil {
		return nil, err
	}
	return &form{parts: multipart.NewReader(content, params["boundary"])}, nil
}

// next returns the next part, or nil at the end of the form. It reads the value of a known field.
func (f *form) next() (*multipart.Part, error) {
	part, err := f.parts.NextPart()
	if err == io.EOF { //nolint:errorlint // a wrapped io.EOF is a form that broke off
		return nil, nil
	}
	if err != nil {
		return nil, uploadFault(err)
	}
	var field *string
	switch part.FormName() {
	case "purpose":
		field = &f.purpose
	case "expires_after[anchor]", "expires_after.anchor": // the SDKs differ
		field = &f.anchor
	case "expires_after[seconds]", "expires_after.seconds":
		field = &f.seconds
	default:
		return part, nil
	}
	value, err := io.ReadAll(io.LimitReader(part, maxFieldBytes))
	if err != nil {
		return nil, uploadFault(err)
	}
	*field = string(value)
	return part, nil
}

// nextFile returns the next part named file, or nil if there is none.
func (f *form) nextFile() (*multipart.Part, error) {
	for {
		part, err := f.next()
		if part == nil || part.FormName() == "file" {
			return part, err
		}
	}
}

// finish reads the fields that follow the file, and checks all fields.
func (f *form) finish(filename string) (u batches.Upload, err error) {
	switch second, err := f.nextFile(); {
	case err != nil:
		return u, err
	case second != nil:
		return u, invalid("file must appear only once")
	case f.purpose != batchwire.PurposeInput:
		return u, invalid("purpose must be %q, got %.32q", batchwire.PurposeInput, f.purpose)
	case len(filename) > maxFieldBytes:
		return u, invalid("the name of the file must have at most %d bytes, got %d", maxFieldBytes, len(filename))
	}
	u.Name = cmp.Or(strings.ToValidUTF8(filename, "\uFFFD"), "upload")
	if f.anchor != "" || f.seconds != "" {
		u.Keep, err = parseExpiry("expires_after", f.anchor, f.seconds)
	}
	return u, err
}

// parseExpiry returns the time for which the parameter name asks to keep a file.
func parseExpiry(name, anchor, seconds string) (time.Duration, error) {
	const least, most = int64(time.Hour / time.Second), int64(batches.Retention / time.Second)
	n, err := strconv.ParseInt(seconds, 10, 64)
	switch {
	case anchor != "created_at":
		return 0, invalid(`%s.anchor must be "created_at", got %.32q`, name, anchor)
	case err != nil || n < least || n > most:
		return 0, invalid("%s.seconds must be a whole number from %d to %d, got %.32q", name, least, most, seconds)
	}
	return time.Duration(n) * time.Second, nil
}

// filePart is the content of an upload. Its errors are faults, so that the client is not blamed for the store's, or the reverse.
type filePart struct{ content io.Reader }

func (p filePart) Read(b []byte) (int, error) {
	n, err := p.content.Read(b)
	if err != nil && !errors.Is(err, io.EOF) {
		err = uploadFault(err)
	}
	return n, err
}

func uploadFault(err error) error { return bodyFault(err, fileTooLarge(0)) }

// fileTooLarge returns the fault for an upload past the limit. size is 0 if it is unknown.
func fileTooLarge(size int64) error {
	e := fault.New(fault.TooLarge, "file must have at most %d bytes (%d MiB); split it into several batches",
		batchwire.MaxFileBytes, batchwire.MaxFileBytes>>20)
	e.Limit = &fault.Limit{Reason: "body_bytes", Limit: batchwire.MaxFileBytes, Current: size}
	return e
}
