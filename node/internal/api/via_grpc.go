package api

import (
	"net/http"
	"strings"
)

const (
	grpcType          = "application/grpc"
	grpcUnimplemented = "12"
	grpcUnsupported   = "Aquifer does not support gRPC; connect to the server directly, or use gRPC-Web or Connect"
)

// isGRPC reports whether a request is one of gRPC, whose streams need HTTP/2 at both ends. gRPC-Web is ordinary HTTP.
func isGRPC(h http.Header) bool {
	rest, ok := strings.CutPrefix(h.Get("Content-Type"), grpcType)
	return ok && !strings.HasPrefix(rest, "-")
}

// rejectGRPC responds in the form that a gRPC client shows to its user: a 200 with the error in its headers.
func (h *handler) rejectGRPC(w http.ResponseWriter, r *http.Request) int {
	if r.ProtoMajor == 1 {
		return h.rejectVia(w, r, &statusError{http.StatusNotImplemented, grpcUnsupported})
	}
	header := w.Header()
	header.Set("Content-Type", grpcType)
	header.Set("Grpc-Status", grpcUnimplemented)
	header.Set("Grpc-Message", grpcUnsupported)
	w.WriteHeader(http.StatusOK)
	return http.StatusNotImplemented
}
