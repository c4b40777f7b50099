package testkit

import (
	"bytes"
	"fmt"
)

// Comparison is a writer that accepts only the bytes of Want. It keeps no copy, so a test can afford hundreds of clients.
type Comparison struct {
	Want  []byte
	equal int
}

func (c *Comparison) Write(p []byte) (int, error) {
	if !bytes.HasPrefix(c.Want[c.equal:], p) {
		return 0, fmt.Errorf("received wrong data in the %d bytes at offset %d", len(p), c.equal)
	}
	c.equal += len(p)
	return len(p), nil
}

// CheckComplete returns an error unless all bytes have arrived.
func (c *Comparison) CheckComplete() error {
	if c.equal < len(c.Want) {
		return fmt.Errorf("received only %d of %d bytes", c.equal, len(c.Want))
	}
	return nil
}
