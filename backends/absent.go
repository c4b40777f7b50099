package backends

import (
	"context"
	"fmt"
	"io"
	"time"
)

// ErrNoCredentials is the answer of an Absent store. It is also ErrUnavailable.
var ErrNoCredentials = fmt.Errorf("%w: only other nodes have this store in their configuration", ErrUnavailable)

// Absent returns a store that this node knows but can't open. All its requests return ErrNoCredentials.
func Absent(c Caps) Store { return absent{c} }

type absent struct{ caps Caps }

func (a absent) Caps() Caps { return a.caps }

func (absent) Open(context.Context, Locator, string, int64, int64) (io.ReadCloser, error) {
	return nil, ErrNoCredentials
}

func (absent) Stat(context.Context, Locator) (Info, error) { return Info{}, ErrNoCredentials }

func (absent) Create(context.Context, string, int64) (Writer, error) { return nil, ErrNoCredentials }

func (absent) Delete(context.Context, Locator) error { return ErrNoCredentials }

func (absent) Pending(context.Context, func(Locator, time.Time) error) error { return ErrNoCredentials }

func (absent) Abort(context.Context, Locator) error { return ErrNoCredentials }

func (absent) InUse(context.Context, Locator) (bool, error) { return false, ErrNoCredentials }
func (absent) Close() error                                 { return nil }
