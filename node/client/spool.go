package client

import (
	"encoding/binary"
	"encoding/json/v2"
	"errors"
	"io"
	"os"
)

const (
	spoolMemoryBytes = 8 << 20
	// entryBytes is the size of an entry of the index: the offset and the length of a job in the data file.
	entryBytes = 16
)

// spool keeps finished jobs until their turn. Those that exceed the memory limit go to a temporary file, and so does
// their index.
type spool struct {
	memory map[int]Job
	bytes  int

	index, data *os.File
	end         int64 // of data
	onDisk      int
}

func (s *spool) put(position int, j Job) (err error) {
	if len(s.memory) == 0 || s.bytes+j.size() <= spoolMemoryBytes {
		s.memory[position] = j
		s.bytes += j.size()
		return nil
	}
	for _, file := range []**os.File{&s.index, &s.data} {
		if *file == nil {
			if *file, err = os.CreateTemp("", "aquifer-map-"); err != nil {
				return err
			}
			_ = os.Remove((*file).Name()) // so that a kill leaves nothing; on Windows, close removes it
		}
	}
	text, err := json.Marshal(j)
	if err != nil {
		return err
	}
	entry, _ := binary.Append(nil, binary.BigEndian, [2]int64{s.end, int64(len(text))}) // the type has a fixed size
	_, indexErr := s.index.WriteAt(entry, int64(position)*entryBytes)
	_, err = s.data.WriteAt(text, s.end)
	s.end += int64(len(text))
	s.onDisk++
	return errors.Join(indexErr, err)
}

// pop removes a job, or reports false if it has not arrived. Each position is removed once.
func (s *spool) pop(position int) (j Job, ok bool, err error) {
	if j, ok = s.memory[position]; ok || s.onDisk == 0 {
		delete(s.memory, position)
		if ok {
			s.bytes -= j.size()
		}
		return j, ok, nil
	}
	var entry [2]int64
	err = binary.Read(io.NewSectionReader(s.index, int64(position)*entryBytes, entryBytes), binary.BigEndian, &entry)
	if errors.Is(err, io.EOF) || err == nil && entry[1] == 0 {
		return j, false, nil
	}
	if err == nil {
		err = json.UnmarshalRead(io.NewSectionReader(s.data, entry[0], entry[1]), &j)
	}
	if s.onDisk--; s.onDisk == 0 {
		s.close()
	}
	return j, err == nil, err
}

// close deletes the files.
func (s *spool) close() {
	for _, file := range []*os.File{s.index, s.data} {
		if file != nil {
			_ = errors.Join(file.Close(), os.Remove(file.Name())) // its contents are not needed
		}
	}
	*s = spool{memory: s.memory, bytes: s.bytes}
}
