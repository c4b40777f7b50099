package plugins

import (
	"context"
	"io"

	"glimpse/proxy/formats/unpack"
)

// checkedArchive passes on a file that stays packed. It ends with an error instead of io.EOF if the file is cut or damaged.
type checkedArchive struct {
	file    io.Reader
	toCheck *io.PipeWriter
	done    chan struct{}
	result  error // valid after done is closed
}

// checkArchive starts a goroutine, which stop ends.
func checkArchive(ctx context.Context, file io.Reader, l unpack.Limits) *checkedArchive {
	r, w := io.Pipe()
	a := &checkedArchive{file: io.TeeReader(file, w), toCheck: w, done: make(chan struct{})}
	go func() {
		defer close(a.done)
		a.result = unpack.CheckArchives(ctx, r, l)
		r.CloseWithError(a.result)
	}()
	return a
}

func (a *checkedArchive) Read(p []byte) (int, error) {
	n, err := a.file.Read(p)
	if err == io.EOF { // an error that wraps it is no end
		a.stop()
		//mutate:false proxy/images/importing.TestRootFileSystemIsImportedUnlessCut
		if a.result != nil {
			return 0, a.result
		}
	}
	return n, err
}

func (a *checkedArchive) stop() {
	_ = a.toCheck.Close() // never fails
	<-a.done
}
