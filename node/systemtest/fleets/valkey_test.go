package fleets

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// valkey connects the simulated network to a real server. Virtual time stands still while the server works, because a goroutine
// that waits for a real socket is not idle. Each region has one of the server's databases.
type valkey struct {
	socket      string
	callers     sync.Map // the *nodetest.Process of each address from urlFor
	open        sync.Map // the region of each simulated listener and connection
	subscribers sync.Map // the real connection behind each simulated one that has subscribed

	mu     sync.Mutex // guards the fields below
	clock  []byte     // shared memory from which the server reads the time
	buffer [64 << 10]byte
}

func valkeyMachine(network *nodetest.Network, region string) *nodetest.Machine {
	return network.Machine(region + "-valkey.test")
}

// urlFor returns a URL of a region's Valkey. Its host identifies the node's next process to dial.
func (v *valkey) urlFor(m *member, region string) string {
	address := fmt.Sprintf("%s.%p.test:6379", region, m.Machine.Process())
	v.callers.Store(address, m.Machine.Process())
	return fmt.Sprintf("valkey://%s/%d", address, slices.Index(regionNames, region))
}

func (v *valkey) dial(ctx context.Context, address string, d *net.Dialer, _ *tls.Config) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, d.Timeout)
	defer cancel()
	caller, _ := v.callers.Load(address)
	return caller.(*nodetest.Process).Dial(ctx, "tcp", regionOf(address)+"-valkey.test:6379")
}

func (v *valkey) listen(network *nodetest.Network, region string) {
	l, err := valkeyMachine(network, region).Process().Listen(context.Background(), "tcp", ":6379")
	if err != nil {
		return // two restarts have overlapped
	}
	v.open.Store(l, region)
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			v.open.Store(c, region)
			go v.relay(c)
		}
	}()
}

// restart closes a region's connections, and accepts new ones after a while, without the data. It returns the
// messages that it has lost.
func (v *valkey) restart(network *nodetest.Network, region string, down float64) (lost string) {
	for c, at := range v.open.Range {
		if at == region {
			c.(io.Closer).Close()
		}
	}
	sleep(down)
	lost = v.messages(region)
	server := must(net.Dial("unix", v.socket))
	defer server.Close()
	v.exchange(server, fmt.Appendf(nil, "SELECT %d\r\nFLUSHDB\r\nSCRIPT FLUSH\r\n", slices.Index(regionNames, region)))
	v.listen(network, region)
	return lost
}

// messages returns a line with the stream's name and the message's ID for each entry of a region's transcripts.
func (v *valkey) messages(region string) string {
	const script = `local lines = {''}
		for _, name in ipairs(redis.call('SCAN', 0, 'COUNT', 10000000, 'TYPE', 'stream')[2]) do
			for _, entry in ipairs(redis.call('XRANGE', name, '-', '+')) do
				if entry[2][5] == 'message_id' then lines[#lines + 1] = name .. ' ' .. entry[2][6] end
			end
		end
		return table.concat(lines, string.char(10))`
	server := must(net.Dial("unix", v.socket))
	defer server.Close()
	commands := fmt.Appendf(nil, "SELECT %d\r\nEVAL %q 0\r\n", slices.Index(regionNames, region), script)
	return string(v.exchange(server, commands))
}

func (v *valkey) relay(c net.Conn) {
	server := must(net.Dial("unix", v.socket))
	defer server.Close()
	defer v.subscribers.Delete(c)
	for r := bufio.NewReader(c); ; {
		commands, err := appendValue(nil, r)
		for err == nil && r.Buffered() > 0 {
			commands, err = appendValue(commands, r)
		}
		if err != nil {
			return
		}
		if bytes.Contains(commands, []byte("\nSUBSCRIBE\r")) {
			v.subscribers.Store(c, server)
		}
		c.Write(v.exchange(server, commands))
		if bytes.Contains(commands, []byte(":notify")) { // a script may have published
			for c, server := range v.subscribers.Range {
				c.(net.Conn).Write(v.exchange(server.(net.Conn), nil))
			}
		}
	}
}

// exchange sends commands, and returns all that the server has written up to their last reply.
func (v *valkey) exchange(server net.Conn, commands []byte) (replies []byte) {
	v.mu.Lock()
	defer v.mu.Unlock()
	binary.NativeEndian.PutUint64(v.clock, uint64(time.Now().UnixMicro()))
	_, err := server.Write(append(commands, "ECHO end-of-replies\r\n"...))
	for done := false; !done && err == nil; {
		var n int
		n, err = server.Read(v.buffer[:])
		replies, done = bytes.CutSuffix(append(replies, v.buffer[:n]...), []byte("$14\r\nend-of-replies\r\n"))
	}
	return replies
}

// appendValue reads a string or an array of RESP, and appends it to b unchanged.
func appendValue(b []byte, r *bufio.Reader) ([]byte, error) {
	head, err := r.ReadSlice('\n')
	if err != nil {
		return nil, err
	}
	b = append(b, head...)
	n := must(strconv.Atoi(string(head[1 : len(head)-2])))
	if head[0] == '$' {
		start := len(b)
		b = append(b, make([]byte, n+len("\r\n"))...)
		_, err = io.ReadFull(r, b[start:])
		return b, err
	}
	for ; n > 0 && err == nil; n-- {
		b, err = appendValue(b, r)
	}
	return b, err
}
