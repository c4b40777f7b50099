package cluster

// Chain is the part of a Request that lets an owner name a relay instead of sending the data. A relay is a node that has asked
// for the same chunk before.
type Chain struct {
	// Fetch identifies the fetch of the requesting node. 0: the node reads only from the owner.
	Fetch uint64 `json:"fetch"`
	// Relays says that the requesting node passes the data on.
	Relays bool `json:"relays,omitempty"`
	// Avoid has the ids of relays that have just failed the requesting node.
	Avoid [2]string `json:"avoid,omitzero"`
}

// OtherOwnerError is the answer of an owner to a request with a Chain: a relay sends the rest of the current chunk.
type OtherOwnerError struct {
	NodeID string `json:"-"`
	Fetch  uint64 `json:"fetch"`            // for Request.Follow
	Source string `json:"source,omitempty"` // the node from which the relay reads; "": the owner
}

func (e *OtherOwnerError) Error() string { return "node " + e.NodeID + " has it" }

// Unwrap makes the answer count as no failure.
func (*OtherOwnerError) Unwrap() error { return ErrNotResident }
