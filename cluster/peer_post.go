package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"
)

// maxPostResponseBytes is how much of a response Post reads.
const maxPostResponseBytes = 1 << 20

// PeerIDs returns the IDs of the other members that are not offline.
func (f *Forwarder) PeerIDs() []string { return slices.Clone(f.Owners.candidates.get().peerIDs) }

// Vanished returns the IDs of the members that have dropped out unannounced in the last 24 hours. Their jobs may be on their disks.
func (f *Forwarder) Vanished() (ids []string) {
	for _, d := range f.Owners.candidates.get().vanished(time.Now()) {
		ids = append(ids, d.member.ID)
	}
	return ids
}

// Post sends a signed JSON request to one member and returns the response body, up to 1 MiB. Any status but 200 is an error.
// That of a 404, which a node gives for a path that it lacks, wraps errors.ErrUnsupported. id may be one of Vanished.
func (f *Forwarder) Post(ctx context.Context, id, path string, body []byte) ([]byte, error) {
	set := f.Owners.candidates.get()
	if m, ok := set.member(id); ok {
		return f.PostTo(ctx, m, path, body)
	}
	for _, d := range set.vanished(time.Now()) {
		if d.member.ID == id {
			return f.PostTo(ctx, d.member, path, body)
		}
	}
	return nil, fmt.Errorf("%s is not a member", id)
}

// Get sends a signed GET to one member, and returns the result of read for the response, whatever its status.
func (f *Forwarder) Get(ctx context.Context, id, path string, read func(status int, body io.Reader) error) error {
	return f.exchange(ctx, id, http.MethodGet, path, Call{}, read)
}

// PostAndRead is Get for a POST with a JSON body.
func (f *Forwarder) PostAndRead(ctx context.Context, id, path string, body []byte, read func(int, io.Reader) error) error {
	return f.exchange(ctx, id, http.MethodPost, path, jsonCall(body), read)
}

func jsonCall(body []byte) Call {
	return Call{Header: http.Header{"Content-Type": {"application/json"}}, Body: body}
}

func (f *Forwarder) exchange(ctx context.Context, id, method, path string, c Call, read func(int, io.Reader) error) error {
	m, ok := f.Owners.candidates.get().member(id)
	if !ok {
		return fmt.Errorf("%s is not a member", id)
	}
	resp, err := f.request(ctx, m, method, path, c)
	if err != nil {
		return err
	}
	defer resp.close()
	return read(resp.StatusCode, resp.Body)
}

// PostTo is Post for a node that may be missing from the roster. m needs an ID and an address.
func (f *Forwarder) PostTo(ctx context.Context, m Member, path string, body []byte) (response []byte, _ error) {
	err := f.StreamTo(ctx, m, path, body, func(r io.Reader) (err error) {
		response, err = io.ReadAll(io.LimitReader(r, maxPostResponseBytes))
		return err
	})
	return response, err
}

// StreamTo is PostTo, but passes a response of any length to read.
func (f *Forwarder) StreamTo(ctx context.Context, m Member, path string, body []byte, read func(io.Reader) error) error {
	resp, err := f.request(ctx, m, http.MethodPost, path, jsonCall(body))
	if f.Owners.foreign.observe(m.ID, err) {
		return errWrongSecret // also once it has stopped, because it leaves no share to take
	}
	if err != nil {
		return err
	}
	defer resp.discard()
	switch resp.StatusCode {
	case http.StatusOK:
		return read(resp.Body)
	case http.StatusNotFound:
		return fmt.Errorf("status %d: %w", resp.StatusCode, errors.ErrUnsupported)
	}
	return fmt.Errorf("status %d", resp.StatusCode)
}
