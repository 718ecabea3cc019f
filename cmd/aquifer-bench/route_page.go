package main

import (
	"bytes"
	"fmt"
	"net/http"
	"slices"
	"strconv"
)

const pagePath = "/page"

// pageRequest takes the host. It has the main headers of a browser's navigation.
const pageRequest = "GET " + pagePath + " HTTP/1.1\r\nHost: %s\r\nUser-Agent: Mozilla/5.0 (X11; Linux x86_64) Firefox/140.0\r\n" +
	"Accept: text/html\r\nAccept-Encoding: gzip, deflate\r\nSec-Fetch-Mode: navigate\r\nSec-Fetch-Dest: document\r\n\r\n"

// page returns the response to a web request.
func page(size int) (http.Header, []byte) {
	return http.Header{"Content-Type": {"text/html"}, "Content-Length": {strconv.Itoa(size)}}, bytes.Repeat([]byte{'x'}, size)
}

// inChunks encodes a page in chunks of 8 KB, as Tomcat and PHP do.
func inChunks(page []byte) []byte {
	var encoded bytes.Buffer
	stream := chunkedStream(&encoded)
	for chunk := range slices.Chunk(page, 8<<10) {
		stream.send(chunk)
	}
	stream.end()
	return encoded.Bytes()
}

// newPageCaller returns a caller that loads a page of the given size in place of a chat completion.
func newPageCaller(addr string, size int) *routeCaller {
	_, want := page(size)
	return &routeCaller{addr: addr, request: chatRequest{bytes: fmt.Appendf(nil, pageRequest, addr)}, want: want}
}
