package relay

import (
	"cmp"
	"context"
	"io"

	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
)

// fillSize is small, because each open stream has such a buffer.
const fillSize = 4 << 10

// Kept is the copy of a web request's response, from which any number of clients read.
type Kept struct{ attempt }

// Keep returns an empty copy of a response. The caller must call Fill, and later the spool's Drop.
func (c *Clients) Keep(resp *Response) *Kept {
	head := &sink.Head{Status: resp.Status, Header: resp.Header, Length: resp.Length(), Trailers: httpcopy.Names(resp.Trailer)}
	if resp.Stream != nil {
		head.Trailers = resp.Stream.TrailerNames
	}
	k := &Kept{attempt{head: head, spool: sink.NewSpool(0, c.Budget)}}
	k.spool.Keep(c.disk)
	return k
}

// Spool returns the spool that has the body.
func (k *Kept) Spool() *sink.Spool { return k.spool }

// Open returns the response with its body from an offset on, or nil if those bytes are not kept. The caller must close it.
func (k *Kept) Open(offset int64) *Response {
	if reader := k.spool.OpenAt(offset); reader != nil {
		return k.streamTo(reader)
	}
	return nil
}

// Fill copies the body of resp, and calls wrote after each part. It returns sink.ErrNoClient if the spool has dropped the body and
// has no reader.
func (k *Kept) Fill(ctx context.Context, resp *Response, wrote func()) (err error) {
	defer func() { k.spool.End(err) }()
	if resp.Standing != nil {
		defer context.AfterFunc(ctx, func() { _ = resp.Standing.Close() })()
	}
	body, buf := resp.Reader(ctx), make([]byte, fillSize)
	for err == nil {
		var n int
		if n, err = body.Read(buf); n > 0 {
			err = cmp.Or(k.spool.Write(ctx, buf[:n]), err)
			wrote()
		}
	}
	if err != io.EOF { //nolint:errorlint // a wrapped io.EOF is a body that broke off
		return err
	}
	if k.trailer = resp.Trailer; resp.Stream != nil {
		k.trailer = resp.Stream.Trailer()
	}
	return nil
}
