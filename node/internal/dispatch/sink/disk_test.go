package sink

import (
	"bytes"
	"testing"
)

func TestReleasedBlocksAreErased(t *testing.T) {
	d, body := newTestDisk(1<<20, nil), randomBytes(blockSize)
	blocks, err := d.write(nil, append(body, body...), 0)
	if err != nil {
		t.Fatal(err)
	}
	defer d.release(blocks[1:])
	d.release(blocks[:1])
	got := make([]byte, 2*blockSize)
	if _, err := blocks[1].file.ReadAt(got, 0); err != nil || !bytes.Equal(got, append(make([]byte, blockSize), body...)) {
		t.Errorf("want an empty block and an intact one: %v", err)
	}
}
