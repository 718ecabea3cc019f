package schema

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"regexp/syntax"
	"strings"
	"time"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/bodymem"
)

const (
	// timeLimit bounds the validation of a body, including the wait for its validator.
	timeLimit = 750 * time.Millisecond
	// compileTimeLimit bounds the compilation of all schemas of a target.
	compileTimeLimit = 2 * time.Second
	// maxMemory bounds the memory of one validation or compilation.
	maxMemory = 64 << 20
	// The limits below keep each step of the library short, because a step cannot be interrupted.
	maxDepth        = 256
	maxSchemaValues = 20_000
	maxPatternBytes = 8 << 10
)

var errTimeLimit = errors.New("the time limit was reached")

// meter stops work that exceeds its time or its memory. The library cannot be cancelled, so the meter's methods run in the
// library's callbacks and unwind it with a panic. The caller must defer recoverStop.
type meter struct {
	ctx      context.Context
	memory   *bodymem.Account
	maxBytes int64
}

// stop is the panic value of a meter.
type stop struct{ error }

func abort(err error) {
	panic(stop{err}) //nolint:forbidigo // the library's callbacks cannot return an error
}

// recoverStop turns a panic into an error. That includes the library's own panics, which a target's schema must not be able to cause
// in the node.
func recoverStop(err *error) {
	switch v := recover().(type) {
	case nil:
	case stop:
		*err = v.error
	default:
		*err = fmt.Errorf("the schema library failed: %v", v)
	}
}

func (m *meter) checkTime() {
	if m.ctx.Err() != nil {
		abort(errTimeLimit)
	}
}

// charge records n more bytes of memory, or fewer if n is negative.
func (m *meter) charge(n int) {
	if m.memory.Used()+int64(n) > m.maxBytes {
		abort(fmt.Errorf("the work must take at most %d bytes of memory", m.maxBytes))
	}
	if err := m.memory.Add(int64(n)); err != nil {
		abort(err)
	}
}

// chargeDecoding charges for decoding text, and returns the number of its values.
func (m *meter) chargeDecoding(text []byte) int {
	m.charge(2 * len(text)) // the decoder's buffer
	shape := bodymem.Measure(text)
	if shape.Depth > maxDepth {
		abort(fmt.Errorf("JSON must be nested at most %d deep, got %d", maxDepth, shape.Depth))
	}
	m.charge(int(shape.Bytes))
	return shape.Values
}

// compilePattern implements jsonschema.RegexpEngine.
func (m *meter) compilePattern(expr string) (jsonschema.Regexp, error) {
	const instructionBytes = 200
	m.checkTime()
	if len(expr) > maxPatternBytes {
		abort(fmt.Errorf("a pattern must have at most %d bytes, got %d", maxPatternBytes, len(expr)))
	}
	tree, err := syntax.Parse(expr, syntax.Perl)
	if err != nil {
		return nil, err
	}
	size := programSize(tree)
	m.charge(size * instructionBytes)
	re, err := regexp.Compile(expr)
	return &pattern{re, size, m}, err
}

// programSize estimates the number of instructions of a pattern. A counted repetition copies its operand.
func programSize(re *syntax.Regexp) int {
	size := 1 + len(re.Rune)/16
	if re.Op == syntax.OpLiteral {
		size = len(re.Rune)
	}
	for _, sub := range re.Sub {
		size += programSize(sub)
	}
	return size * max(re.Min, re.Max, 1)
}

// pattern is a regular expression whose matching can be stopped. Matching takes up to size steps for each character.
type pattern struct {
	*regexp.Regexp
	size  int
	meter *meter
}

// MatchString implements jsonschema.Regexp.
func (p *pattern) MatchString(s string) bool {
	const shortSteps = 1 << 20
	p.meter.checkTime()
	if p.size*len(s) <= shortSteps {
		return p.Regexp.MatchString(s)
	}
	return p.MatchReader(meteredRunes{strings.NewReader(s), p.meter})
}

type meteredRunes struct {
	src   io.RuneReader
	meter *meter
}

func (r meteredRunes) ReadRune() (rune, int, error) {
	r.meter.checkTime()
	return r.src.ReadRune()
}
