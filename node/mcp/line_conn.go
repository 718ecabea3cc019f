package mcp

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"
	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/internal/api/agentrpc"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/bodymem"
)

const (
	// maxLineBytes limits one message from the client.
	maxLineBytes = 16 << 20
	// freeCalls is how many small calls may be pending without a reservation.
	freeCalls = 16
	// codeRejected is the JSON-RPC error code for a message that the node has no memory for.
	codeRejected = -32000
)

// lineConn is an MCP connection over newline-delimited JSON. The SDK's own stdio transport ends the session at the first
// malformed line, and drops the responses that are pending when the input ends. lineConn does neither.
type lineConn struct {
	incoming  chan jsonrpc.Message
	responded chan struct{} // signals that pending has shrunk
	closed    chan struct{}
	closeOnce sync.Once

	writeMu sync.Mutex // serializes the lines of out
	out     io.Writer

	budget  bodymem.Budget
	mu      sync.Mutex // guards pending
	pending map[jsonrpc.ID]*bodymem.Account
}

func newLineConn(out io.Writer, budget bodymem.Budget) *lineConn {
	return &lineConn{
		incoming: make(chan jsonrpc.Message), responded: make(chan struct{}, 1), closed: make(chan struct{}),
		out: out, budget: budget, pending: make(map[jsonrpc.ID]*bodymem.Account),
	}
}

// readFrom passes the messages of in to the SDK until in ends or the connection is closed.
func (c *lineConn) readFrom(in io.Reader) error {
	lines := bufio.NewReader(in)
	for {
		line, err := readLine(lines)
		if err := c.receive(line); err != nil {
			return err
		}
		if chans.Poll(c.closed) {
			return nil
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("read a request: %w", err)
		}
	}
}

// readLine reads a line. Once the line exceeds maxLineBytes, readLine discards the rest of the line.
func readLine(r *bufio.Reader) (line []byte, err error) {
	for {
		part, err := r.ReadSlice('\n')
		if len(line) <= maxLineBytes {
			line = append(line, bytes.TrimSuffix(part, []byte("\n"))...)
		}
		if !errors.Is(err, bufio.ErrBufferFull) {
			return line, err
		}
	}
}

// receive passes a valid message to the SDK, and responds to any other line with an error.
func (c *lineConn) receive(line []byte) error {
	switch {
	case len(line) > maxLineBytes:
		return c.reject(nil, jsonrpc.CodeInvalidRequest, fmt.Sprintf("a line must not be longer than %d bytes", maxLineBytes))
	case len(bytes.TrimSpace(line)) == 0:
		return nil
	case !jsontext.Value(line).IsValid(jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true)):
		return c.reject(nil, jsonrpc.CodeParseError, "each line must be one JSON value")
	}
	memory := &bodymem.Account{Budget: c.budget}
	defer memory.Close()
	if err := agentrpc.Admit(memory, line); err != nil {
		return c.reject(idOf(line), codeRejected, agentrpc.ProblemOf(err).Message)
	}
	message, err := jsonrpc.DecodeMessage(line)
	if err != nil {
		return c.reject(idOf(line), jsonrpc.CodeInvalidRequest, "each line must be one JSON-RPC 2.0 message")
	}
	if request, ok := message.(*jsonrpc.Request); ok && request.IsCall() {
		if err := c.addPending(request.ID, memory); err != nil {
			return c.reject(idOf(line), codeRejected, agentrpc.ProblemOf(err).Message)
		}
	}
	select {
	case c.incoming <- message:
	case <-c.closed:
	}
	return nil
}

// addPending records a call and takes over its memory until the response.
func (c *lineConn) addPending(id jsonrpc.ID, memory *bodymem.Account) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.pending) >= freeCalls {
		if err := memory.Add(agentrpc.CallBytes); err != nil {
			return err
		}
	}
	if earlier := c.pending[id]; earlier != nil { // the client has reused an ID
		earlier.Close()
	}
	c.pending[id], *memory = new(*memory), bodymem.Account{}
	return nil
}

// idOf returns the ID of an invalid message, or nil if the message has no valid ID.
func idOf(line []byte) jsontext.Value {
	var message struct {
		ID jsontext.Value `json:"id"`
	}
	if json.Unmarshal(line, &message) != nil || message.ID.Kind() != '"' && message.ID.Kind() != '0' {
		return nil
	}
	return message.ID
}

// reject writes an error response. A nil id is written as null.
func (c *lineConn) reject(id jsontext.Value, code int, message string) error {
	if id == nil {
		id = jsontext.Value("null")
	}
	return c.writeLine(fmt.Appendf(nil, `{"jsonrpc":"2.0","id":%s,"error":{"code":%d,"message":%q}}`, id, code, message))
}

func (c *lineConn) writeLine(line []byte) error {
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	if _, err := c.out.Write(append(line, '\n')); err != nil {
		return fmt.Errorf("write a response: %w", err)
	}
	return nil
}

// awaitResponses waits until every call has got its response, for at most limit.
func (c *lineConn) awaitResponses(limit time.Duration) {
	timeout := time.After(limit)
	for {
		c.mu.Lock()
		pending := len(c.pending)
		c.mu.Unlock()
		if pending == 0 {
			return
		}
		select {
		case <-c.responded:
		case <-c.closed:
			return
		case <-timeout:
			return
		}
	}
}

// Connect implements sdk.Transport.
func (c *lineConn) Connect(context.Context) (sdk.Connection, error) { return c, nil }

// Read implements sdk.Connection.
func (c *lineConn) Read(ctx context.Context) (jsonrpc.Message, error) {
	select {
	case message := <-c.incoming:
		return message, nil
	case <-c.closed:
		return nil, io.EOF
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Write implements sdk.Connection.
func (c *lineConn) Write(_ context.Context, message jsonrpc.Message) error {
	line, err := jsonrpc.EncodeMessage(message)
	if err == nil {
		err = c.writeLine(line)
	}
	if response, ok := message.(*jsonrpc.Response); ok {
		c.mu.Lock()
		if memory := c.pending[response.ID]; memory != nil {
			memory.Close()
		}
		delete(c.pending, response.ID)
		c.mu.Unlock()
		chans.Notify(c.responded)
	}
	return err
}

// Close implements sdk.Connection.
func (c *lineConn) Close() error {
	c.closeOnce.Do(func() { close(c.closed) })
	return nil
}

// SessionID implements sdk.Connection.
func (*lineConn) SessionID() string { return "" }
