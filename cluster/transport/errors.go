package transport

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"

	"glimpse/cachestore/chunk"
	"glimpse/cluster"
)

// Numbers of the errors that cross the network. They never change.
const (
	errorUnavailable = iota + 1
	errorUnresolved
	errorNotResident
	errorOtherOwner // followed by the id of the other node, a 0 byte, and the other fields as JSON
	errorChanged
	errorNotFound
	errorCorrupt
	errorRange
	errorMended
)

var errorKinds = []struct {
	kind byte
	err  error
}{
	{errorUnresolved, cluster.ErrUnresolved},
	{errorNotResident, cluster.ErrNotResident},
	{errorChanged, chunk.ErrChanged},
	{errorNotFound, chunk.ErrNotFound},
	{errorMended, chunk.ErrCorrected}, // must come before ErrCorrupt, which it wraps
	{errorCorrupt, chunk.ErrCorrupt},
	{errorRange, chunk.ErrRange},
}

var errPeer = fmt.Errorf("the peer can't serve the data: %w", chunk.ErrUnavailable)

// bytes
const maxNodeID = 64

// EncodeError returns the head of an error frame. Errors without a number, also an
// unreachable third node, become "not available now".
func EncodeError(err error) []byte {
	var other *cluster.OtherOwnerError
	if errors.As(err, &other) && other.NodeID != "" && len(other.NodeID) <= maxNodeID {
		fields, _ := json.Marshal(other) // numbers and strings
		return fmt.Appendf(nil, "%c%s\x00%s", errorOtherOwner, other.NodeID, fields)
	}
	for _, k := range errorKinds {
		if errors.Is(err, k.err) {
			return []byte{k.kind}
		}
	}
	return []byte{errorUnavailable}
}

// Err returns the error of an error frame.
func (f Frame) Err() error { return DecodeError(f.head) }

// DecodeError reverses EncodeError. An unknown number becomes "not available now".
func DecodeError(b []byte) error {
	if len(b) == 0 {
		return protocolError("an error frame without a number")
	}
	if b[0] == errorOtherOwner {
		id, fields, _ := bytes.Cut(b[1:], []byte{0})
		if len(id) == 0 || len(id) > maxNodeID {
			return protocolError("a node id of %d bytes", len(id))
		}
		other := &cluster.OtherOwnerError{NodeID: string(id)}
		_ = json.Unmarshal(fields, other) // without them, the node is asked for resident data
		return other
	}
	for _, k := range errorKinds {
		if k.kind == b[0] {
			return k.err
		}
	}
	return errPeer
}
