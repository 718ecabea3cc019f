// Package socketmeter counts the tokens of a route's WebSocket, and ends a socket that may use no more. It holds back no message, and
// its memory does not grow with their size.
package socketmeter

import (
	"io"
	"regexp"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/wstap"
	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/calls"
)

const (
	// checkInterval is how often a socket is checked without a message of its client.
	checkInterval = time.Second
	// responseGrace is how long after the client's last message a response may finish, once the check fails.
	responseGrace = 5 * time.Minute
	// trailingMessages may follow a usage report without being output, such as OpenAI's rate_limits.updated.
	trailingMessages = 3
)

var modelMember = regexp.MustCompile(`"model":\s*"(?:models/)?([\w./:@-]{1,128})"`)

// Config configures the meter of one socket.
type Config struct {
	// Model applies until a message of the client names another.
	Model string
	// Estimate counts the messages that no usage report covers.
	Estimate bool
	// Check returns an error if the socket must end. It gets the estimated tokens that Count has not got yet.
	Check func(uncounted int64) error
	// Count gets the tokens of each response, before the client gets its end.
	Count func(calls.Request)
}

type meter struct {
	*wstap.Conn
	cfg Config

	event *llm.Reader // the server's incomplete message, or nil; the reader owns it

	// The writer owns the client's incomplete message.
	parser  wstap.Parser
	message message

	mu     sync.Mutex // guards the fields below; it is not held during Check, which may wait for a caller of Close
	model  string
	sentAt time.Time // of the client's last message
	// input has the client's estimated tokens since the last usage report, and output the number of the server's messages.
	input, output int64
	responded     bool // a message of the server has followed that input
	timer         *time.Timer
	closed        bool
}

// Wrap returns the metered connection to a server. The caller must close it.
func Wrap(server io.ReadWriteCloser, c Config) io.ReadWriteCloser {
	m := &meter{cfg: c, model: c.Model}
	m.Conn = wstap.NewConn(server, m.receive)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.timer = time.AfterFunc(checkInterval, m.checkIdle)
	return m
}

// Write keeps the end of a message from the server unless the check passes.
func (m *meter) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		n, data, last := m.parser.Next(rest)
		rest = rest[n:]
		if m.cfg.Estimate {
			m.message.add(data)
		}
		if last {
			if err := m.admit(); err != nil {
				return 0, m.Reject(err)
			}
		}
	}
	return m.Conn.Write(p)
}

// admit checks and records the client's complete message.
func (m *meter) admit() error {
	tokens := m.message.tokens()
	m.mu.Lock()
	uncounted := m.input + m.output + tokens
	m.mu.Unlock()
	if err := m.cfg.Check(uncounted); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.message.model != "" {
		m.model = m.message.model
	}
	m.input, m.sentAt, m.message = m.input+tokens, time.Now(), message{}
	return nil
}

// receive reads a part of the server's message.
func (m *meter) receive(data []byte, last bool) {
	if m.event == nil {
		m.event = llm.NewReader(nil, nil, false)
	}
	event := m.event
	event.Add(data, last)
	if !last {
		return
	}
	m.event = nil
	m.mu.Lock()
	defer m.mu.Unlock()
	if usage, reported := event.Usage(); reported {
		cached, _ := event.CacheHits()
		input := usage.Input + event.CacheRead()
		m.count(calls.Request{Input: int64(input), Cached: int64(min(cached, input)), Output: int64(usage.Output)})
	} else if m.cfg.Estimate {
		m.output++
		m.responded = m.input > 0
	}
}

// count replaces the estimates with r. The caller holds mu.
func (m *meter) count(r calls.Request) {
	m.input, m.output, m.responded = 0, 0, false
	r.Model = m.model
	m.cfg.Count(r)
}

// checkIdle ends a socket that fails the check and has no response in progress.
func (m *meter) checkIdle() {
	m.mu.Lock()
	responding := m.input > 0 && time.Since(m.sentAt) < responseGrace
	m.mu.Unlock()
	if !responding {
		if err := m.cfg.Check(0); err != nil {
			_ = m.Reject(err) // the client gets err
			return
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.closed {
		m.timer.Reset(checkInterval)
	}
}

// Close counts a response that was cut off or has reported no usage.
func (m *meter) Close() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.closed = true
	m.timer.Stop()
	if m.responded || m.output > trailingMessages {
		m.count(calls.Request{Input: m.input, Output: m.output, Estimated: true})
	}
	return m.Conn.Close()
}

const (
	textBytesPerToken = 4
	// mediaBytesPerToken gives 16 tokens for a second of 24 kHz audio in base64.
	mediaBytesPerToken = 4 << 10
	// maxWordBytes is the longest run of ASCII without a space, a comma or a quote that is text. A longer one is base64.
	maxWordBytes = 256
)

// message estimates a client's message that arrives in parts.
type message struct {
	size, text int64
	word       int64 // the length of the run at the end, which text does not include yet
	binary     bool
	model      string
}

func (m *message) add(data []byte) {
	if m.model == "" {
		if match := modelMember.FindSubmatch(data); match != nil {
			m.model = string(match[1])
		}
	}
	m.size += int64(len(data))
	for _, c := range data {
		m.word++
		switch {
		case c < '\t':
			m.binary = true
		case c <= '"', c == ',', c > '~':
			m.endWord()
		}
	}
}

func (m *message) endWord() {
	if m.word <= maxWordBytes {
		m.text += m.word
	}
	m.word = 0
}

func (m *message) tokens() int64 {
	m.endWord()
	if m.binary {
		m.text = 0
	}
	return m.text/textBytesPerToken + (m.size-m.text+mediaBytesPerToken-1)/mediaBytesPerToken
}
