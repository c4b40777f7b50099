package pause

import (
	"context"
	"io"
)

// Pipe returns the data that write produces in the background. The data ends with the error of write. Close ends
// write, and waits for it.
func Pipe(ctx context.Context, write func(context.Context, io.Writer) error) io.ReadCloser {
	ctx, cancel := context.WithCancel(ctx)
	r, w := io.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = w.CloseWithError(write(ctx, w)) // never fails
	}()
	return pipe{r, cancel, done}
}

type pipe struct {
	*io.PipeReader
	cancel context.CancelFunc
	done   chan struct{}
}

func (p pipe) Close() error {
	p.cancel()
	err := p.PipeReader.Close()
	<-p.done
	return err
}
