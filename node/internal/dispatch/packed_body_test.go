package dispatch

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
)

func TestPackedBodyKeepsTheStart(t *testing.T) {
	var stream []byte
	for n := 0; len(stream) < 70<<10; n++ {
		stream = fmt.Appendf(stream, `data: {"id":"chatcmpl-B9MBs8CjcvOU2jLn4n570S5qMJKcT","object":"chat.completion.chunk","created":1741569952,`+
			`"model":"gpt-4o","choices":[{"index":0,"delta":{"content":" word%d"},"finish_reason":null}]}`+"\n\n", n)
	}
	for _, room := range []int{0, 1, packedBlockBytes - 1, packedBlockBytes, packedBlockBytes + 1, 64 << 10, 1 << 20} {
		for _, part := range []int{1, 250, packedBlockBytes, 3*packedBlockBytes + 1} {
			b := packedBody{room: room}
			for p := range slices.Chunk(stream, part) {
				b.add(p)
			}
			want := stream[:min(room, len(stream))]
			if got, err := b.bytes(); err != nil || !bytes.Equal(got, want) {
				t.Errorf("room for %d bytes, parts of %d: got %d bytes and %v, want the first %d", room, part, len(got), err, len(want))
			}
			if packed := len(slices.Concat(b.blocks...)); packed > len(want)/5 {
				t.Errorf("room for %d bytes: the blocks take %d", room, packed)
			}
		}
	}
}
