package main

import (
	"bytes"
	"fmt"
	"io"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
)

// A chat event has a fixed size, so that the target and the reader handle it in place. Its ID holds three numbers: the stream, the
// event's position in it, and the time of sending on the shared clock.
const (
	streamAt   = len(`data: {"id":"chatcmpl-`)
	positionAt = streamAt + 8
	sentAt     = positionAt + 8
	sentEnd    = sentAt + 18
)

// chatEvent is an event with one token, and with zeros for the numbers.
var chatEvent = func() string {
	c := chatCall(0, 0, "", " token") // only the first event of a stream names the role
	c.ID = strings.Repeat("0", sentEnd-streamAt)
	return llmsim.OpenAI{}.Events(c)[1]
}()

// stampEvent writes the numbers into a copy of chatEvent.
func stampEvent(e []byte, stream, position int, sent int64) {
	putDigits(e[streamAt:positionAt], int64(stream))
	putDigits(e[positionAt:sentAt], int64(position))
	putDigits(e[sentAt:sentEnd], sent)
}

// parseDigits reverses putDigits. Its result is arbitrary if digits holds other bytes.
func parseDigits(digits []byte) (n int64) {
	for _, c := range digits {
		n = n*10 + int64(c-'0')
	}
	return n
}

// lastEvents returns the end of a stream: the finish reason, the usage and the end marker.
func lastEvents(bodySize, outputTokens int) []byte {
	return []byte(llmsim.OpenAI{}.Events(chatCall(bodySize, outputTokens))[0])
}

// readChatEvents reads count events and calls saw with the time at which each was sent. It returns an error if an event is lost,
// repeated, altered or of another stream, or if the rest of the body is not last.
func readChatEvents(body io.Reader, count int, last []byte, saw func(sent int64)) error {
	got, want := []byte(chatEvent), []byte(chatEvent)
	var stream int
	var sent int64
	for position := range count {
		if _, err := io.ReadFull(body, got); err != nil {
			return fmt.Errorf("event %d of %d: %w", position, count, unexpected(err))
		}
		if position == 0 {
			stream = int(parseDigits(got[streamAt:positionAt]))
		}
		sent = max(sent, parseDigits(got[sentAt:sentEnd]))
		if stampEvent(want, stream, position, sent); !bytes.Equal(got, want) {
			return fmt.Errorf("event %d is %q, want %q", position, got, want)
		}
		saw(sent)
	}
	rest, err := io.ReadAll(body)
	if err == nil && !bytes.Equal(rest, last) {
		return fmt.Errorf("the stream ends with %.400q, want %q", rest, last)
	}
	return err
}
