package backends

import (
	"context"
	"time"
)

// Identity helps to tell an object from another one with the same key. It describes what the driver really opens,
// whatever the URL says. It contains no secret, and travels between nodes.
type Identity struct {
	// ID is equal for two objects if and only if they are the same one. "": the store has no such id.
	ID string `json:"id,omitempty"`
	// Modified is the time of a file, as its server reports it now.
	Modified time.Time `json:"modified,omitzero"`
	// Place names the folder, the bucket or the containers with the data. One place can have several names.
	Place string `json:"place,omitempty"`
	// Lags is true if a new object can stay invisible there for some seconds.
	Lags bool `json:"lags,omitempty"`
	// Version differs if separate writes have stored the data of two objects. Alone it is no proof, because a server
	// can answer with an old version. "": unknown.
	Version string `json:"version,omitempty"`
}

// TestStep is an action on an empty test object.
type TestStep int

// The steps. FindTest returns ErrNotFound if the test object is absent.
const (
	FindTest TestStep = iota
	WriteTest
	RemoveTest
)

// Container is a folder, a bucket or a container. It runs a step on the test object with the given name.
type Container func(ctx context.Context, step TestStep, name string) error

// Identifier is an additional interface of all stores that can delete.
type Identifier interface {
	// Identify returns ErrNotFound if the object does not exist. For an object without an ID, it also returns all
	// containers with data of the object, after following links.
	Identify(ctx context.Context, at Locator) (Identity, []Container, error)
}
