package batches

import (
	"cmp"
	"context"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
	"github.com/aquifer-fleet/aquifer/node/fault"
)

// Upload describes a new input file.
type Upload struct {
	Name string
	Keep time.Duration // 0 means Retention
}

// Upload stores content as an input file. It calls describe after the content, because the fields of a form may follow its file.
// After any error, the node keeps nothing of the file.
func (s *Service) Upload(ctx context.Context, owner Owner, content io.Reader, describe func() (Upload, error)) (batchwire.File, error) {
	id, now := randomID(filePrefix), time.Now()
	s.refreshUsage(ctx, true)
	defer s.usage.Open(id, owner.User)()
	until := now.Add(Retention)
	var size int64
	b, err := s.writeBlob(ctx, content, until, func(bytes int64) error {
		if size += bytes; size > batchwire.MaxFileBytes {
			return fault.New(fault.TooLarge, "the file must have at most %d bytes, got more", batchwire.MaxFileBytes)
		}
		if err := s.usage.Grow(s.Space(), id, owner.User, bytes); err != nil {
			return err
		}
		return s.Admit(bytes)
	})
	if err != nil {
		s.usage.expire()
		return batchwire.File{}, s.storeFault(err)
	}
	u, err := describe()
	o := object{
		ID: id, Owner: owner, CreatedAt: now.UnixMilli(), Content: b, ContentUntil: until.UnixMilli(),
		Keep: cmp.Or(u.Keep, Retention), Filename: u.Name,
	}
	if err == nil {
		err = s.Records.put(ctx, finished(o.header.record(), until))
	}
	if err != nil {
		s.discard(ctx, b)
		s.usage.expire()
		return batchwire.File{}, s.storeFault(err)
	}
	return o.files()[0], nil
}

// foundFile is a file with the header of its upload or of its batch.
type foundFile struct {
	batchwire.File
	of *object
	// otherDeleted is set for a result file if the batch's other one is deleted, so that the jobs of its lines may be gone.
	otherDeleted bool
}

func (s *Service) findFile(ctx context.Context, owner Owner, id string) (foundFile, error) {
	if !IsFileID(id) {
		return foundFile{}, notFound(id)
	}
	o, deleted, err := s.find(ctx, owner, cmp.Or(batchOfFile(id), id), "")
	if fault.Is(err, fault.NotFound) || deleted[id] {
		err = notFound(id)
	}
	if err != nil {
		return foundFile{}, err
	}
	files := o.files()
	at := slices.IndexFunc(files, func(f batchwire.File) bool { return f.ID == id })
	if at < 0 {
		return foundFile{}, notFound(id)
	}
	return foundFile{files[at], o, slices.ContainsFunc(files, func(f batchwire.File) bool { return deleted[f.ID] })}, nil
}

// File returns an input, output or error file.
func (s *Service) File(ctx context.Context, owner Owner, id string) (batchwire.File, error) {
	f, err := s.findFile(ctx, owner, id)
	return f.File, err
}

// WriteFile writes the content of an input, output or error file. After an error, w may have a part of it.
func (s *Service) WriteFile(ctx context.Context, w io.Writer, owner Owner, id string) error {
	f, err := s.findFile(ctx, owner, id)
	if err != nil {
		return err
	}
	if f.Purpose == batchwire.PurposeInput {
		_, err = io.Copy(w, s.readBlob(ctx, f.of.Content))
		return err
	}
	output := strings.HasSuffix(id, outputSuffix)
	return s.writeResults(ctx, w, f.of, selection{successes: output, failures: !output, skipMissing: f.otherDeleted})
}

// DeleteFile deletes a file. A batch that runs keeps the content of its input file.
func (s *Service) DeleteFile(ctx context.Context, owner Owner, id string) error {
	f, err := s.findFile(ctx, owner, id)
	if err != nil {
		return err
	}
	return s.markDeleted(ctx, f.of, id)
}
