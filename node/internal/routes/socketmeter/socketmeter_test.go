package socketmeter

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/calls"
)

const (
	firstPart, middlePart, lastPart, whole, ping = 0x01, 0x00, 0x80, 0x81, 0x89

	create = `{"type":"response.create","model":"m"}`
	done   = `{"response":{"usage":{"input_tokens":30,"input_token_details":{"cached_tokens":10},"output_tokens":7}}}`
)

func frame(flags byte, text string) string {
	return string(binary.BigEndian.AppendUint64([]byte{flags, 127}, uint64(len(text)))) + text
}

func masked(text string) string {
	mask := []byte{1, 2, 3, 4}
	b := append(binary.BigEndian.AppendUint64([]byte{whole, 0xff}, uint64(len(text))), mask...)
	for i := range len(text) {
		b = append(b, text[i]^mask[i%4])
	}
	return string(b)
}

type server struct {
	io.Reader
	got    bytes.Buffer
	closed bool
}

func (s *server) Write(p []byte) (int, error) { return s.got.Write(p) }
func (s *server) Close() error                { s.closed = true; return nil }

func TestTokensAreCountedAndBytesAreUnchanged(t *testing.T) {
	reported, delta := calls.Request{Model: "m", Input: 30, Cached: 10, Output: 7}, frame(whole, `{"delta":"a"}`)
	for name, tt := range map[string]struct {
		client, server string
		want           []calls.Request
	}{
		"two responses": {create, delta + frame(whole, done) + frame(whole, done) + frame(whole, `{}`), []calls.Request{reported, reported}},
		"fragments":     {create, frame(firstPart, done[:16]) + frame(ping, "x") + frame(middlePart, done[16:]) + frame(lastPart, ""), []calls.Request{reported}},
		"large":         {create, frame(whole, `{"text":"`+strings.Repeat("a ", 50_000)+`",`+done[1:]), []calls.Request{reported}},
		"no response":   {create, "", nil},
		"cut off":       {strings.Repeat("abc ", 5000), delta + delta, []calls.Request{{Input: 5000, Output: 2, Estimated: true}}},
		"audio":         {strings.Repeat("AAAA", 16<<10), delta, []calls.Request{{Input: 16, Output: 1, Estimated: true}}},
		"Gemini Live": {
			`{"setup":{"model":"models/g"}}`, frame(0x82, `{"usageMetadata": {"promptTokenCount": 5, "responseTokenCount": 3, "totalTokenCount": 8}}`),
			[]calls.Request{{Model: "g", Input: 5, Output: 3}},
		},
	} {
		for _, split := range []func(io.Reader) io.Reader{iotest.OneByteReader, iotest.DataErrReader} {
			var got []calls.Request
			s := &server{Reader: split(strings.NewReader(tt.server))}
			m := Wrap(s, Config{Estimate: true, Check: func(int64) error { return nil }, Count: func(r calls.Request) { got = append(got, r) }})
			io.WriteString(m, masked(tt.client))
			relayed, _ := io.ReadAll(m)
			m.Close()
			m.Close()
			if !slices.Equal(got, tt.want) {
				t.Errorf("%s: counted %+v, want %+v", name, got, tt.want)
			}
			if string(relayed) != tt.server || s.got.String() != masked(tt.client) {
				t.Errorf("%s: the bytes have changed", name)
			}
		}
	}
}

func TestSocketWithoutUsageReportsEndsByItsEstimate(t *testing.T) {
	s, message := &server{Reader: strings.NewReader("")}, masked(strings.Repeat("abc ", 40))
	m := Wrap(s, Config{Estimate: true, Check: func(uncounted int64) error {
		if uncounted > 100 {
			return errors.New("spent")
		}
		return nil
	}})
	defer m.Close()
	for range 3 {
		io.WriteString(m, message)
	}
	if last, _ := io.ReadAll(m); s.got.String() != message+message || string(last) != "\x88\x07\x03\xf0spent" {
		t.Errorf("the server got %d bytes, and the client %q", s.got.Len(), last)
	}
}

func TestResponseInFlightFinishesBeforeTheSocketEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, start := &server{Reader: strings.NewReader(frame(whole, done))}, time.Now()
		m := Wrap(s, Config{Estimate: true, Count: func(calls.Request) {}, Check: func(int64) error {
			if time.Now().After(start) {
				return errors.New("revoked")
			}
			return nil
		}})
		io.WriteString(m, masked(create))
		synctest.Sleep(time.Minute)
		if got, _ := io.ReadAll(m); string(got) != frame(whole, done) {
			t.Errorf("the client got %q", got)
		}
		synctest.Sleep(checkInterval)
		if !s.closed {
			t.Error("the socket is open after its response")
		}
	})
}
