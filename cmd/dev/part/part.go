// Package part divides long runs of tests. The part of a name depends only on this name and on the number of parts. So each
// name belongs to exactly one part, and stays there when other tests come and go.
package part

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
)

// Part is the value of a flag, such as 2/5. The zero value contains all names.
type Part struct{ Number, Of uint32 }

// Contains reports whether the name belongs to this part.
func (p Part) Contains(name string) bool {
	sum := sha256.Sum256([]byte(name))
	return p.Of == 0 || binary.BigEndian.Uint32(sum[:])%p.Of+1 == p.Number
}

func (p Part) String() string { return fmt.Sprintf("%d/%d", max(p.Number, 1), max(p.Of, 1)) }

// Set implements flag.Value.
func (p *Part) Set(text string) error {
	if _, err := fmt.Sscanf(text, "%d/%d", &p.Number, &p.Of); err != nil || p.String() != text || p.Number > p.Of {
		return errors.New("use a form such as 2/5 for the second of five parts")
	}
	return nil
}
