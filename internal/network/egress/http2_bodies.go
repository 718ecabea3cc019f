package egress

import (
	"io"
	"math/rand/v2"
)

// The request bodies on an HTTP/2 connection share its flow-control window. Tomcat leaves that at the default of 65,535 bytes.

const (
	// maxSharedBodyBytes is so small that the usual maximum of 100 streams cannot fill the default window.
	maxSharedBodyBytes = 512
	// defaultFrameBytes is the default maximum of a DATA frame.
	defaultFrameBytes = 16 << 10
)

// needsOwnConn reports whether a request is a visitor's upload, which takes HTTP/1.1 unless the site refuses that. On a shared
// connection, the bodies that the application does not read yet would fill the window and stop the other visitors' uploads.
func (a *attempt) needsOwnConn() bool {
	size := a.request.bodySize()
	return a.isWeb() && (size < 0 || size > maxSharedBodyBytes)
}

// unevenly returns the request's body for a transport. A body of one frame keeps its type, which saves an HTTP/1.1 transport a write.
func (a *attempt) unevenly(body io.ReadCloser) io.ReadCloser {
	if size := a.request.bodySize(); 0 <= size && size <= defaultFrameBytes/2 {
		return body
	}
	return unevenBody{body}
}

// unevenBody varies the sizes of DATA frames. Four full frames exceed the default window by one byte, and a server returns credit in
// the pieces that it got. Full frames therefore leave more and more frames of one or two bytes. Tomcat takes two of those in a row
// for an attack, and ends the connection with ENHANCE_YOUR_CALM. No fixed size avoids that for bodies of every length.
type unevenBody struct{ io.ReadCloser }

// Read returns at most one frame. A larger buffer shows a server with other settings, or HTTP/1.1.
func (b unevenBody) Read(p []byte) (int, error) {
	if len(p) <= defaultFrameBytes {
		p = p[:min(len(p), defaultFrameBytes-rand.IntN(defaultFrameBytes/2))]
	}
	return b.ReadCloser.Read(p)
}
