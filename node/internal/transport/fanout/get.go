package fanout

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"net/http"
)

// MaxResponseBytes limits a peer's response, whose jobs may have long URLs.
const MaxResponseBytes = 32 << 20

// ErrRejected is the error of a peer that responds, but does not serve a request. A node rejects a parameter that it
// does not know, so none applies only a part of a filter.
var ErrRejected = errors.New("it has rejected the request")

// Getter reaches the other members, or the other regions.
type Getter interface {
	// Get sends a GET for path to one of them, and returns the result of read for the response.
	Get(ctx context.Context, id, path string, read func(status int, body io.Reader) error) error
}

// GetJSON returns a function that gets path from a member or a region.
func GetJSON[T any](peers Getter, path string) func(ctx context.Context, id string) (T, error) {
	return func(ctx context.Context, id string) (got T, err error) {
		err = peers.Get(ctx, id, path, func(status int, body io.Reader) error {
			switch status {
			case http.StatusOK:
				return json.UnmarshalRead(io.LimitReader(body, MaxResponseBytes), &got)
			case http.StatusBadRequest:
				return ErrRejected
			default:
				return fmt.Errorf("it responded with status %d", status)
			}
		})
		return got, err
	}
}

// RegionNames returns regions in the form of Missing.String.
func RegionNames(regions []string) (names []string) {
	for _, region := range regions {
		names = append(names, Missing{Region: region}.String())
	}
	return names
}
