package pause

import (
	"context"
	"time"
)

// Backoff is a pause that begins with First, and doubles until Max. Only one goroutine at a time may use a Backoff.
type Backoff struct {
	First, Max time.Duration
	last       time.Duration
}

// Next returns the length of the next pause.
func (b *Backoff) Next() time.Duration {
	b.last = Double(b.last, b.First, b.Max)
	return b.last
}

// Wait is For with the next pause.
func (b *Backoff) Wait(ctx context.Context) error { return For(ctx, b.Next()) }

// Reset lets the pauses begin with First again.
func (b *Backoff) Reset() { b.last = 0 }

// Double is Backoff.Next for a caller that stores the last pause. Before the first pause, last is 0.
func Double(last, first, most time.Duration) time.Duration {
	if last > most/2 {
		return most
	}
	return min(max(2*last, first), most)
}

// Nth is Backoff.Next for a caller that counts the pauses. The first pause has the number 0.
func Nth(n int, first, most time.Duration) time.Duration {
	if first > most>>n {
		return most
	}
	return first << n
}
