package push

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"

	"glimpse/cachestore/chunk"
	"glimpse/cmd/glimpse/client/imageapi"
)

// maxTempFile limits a download and the content of an archive, in bytes. Zeros need no space, so a full disk is no limit.
const maxTempFile = 16 << 40

// localFile is the file of the user, or a temporary one.
type localFile struct {
	*io.SectionReader
	temp *os.File // nil for the file of the user
}

func (f localFile) close() {
	if f.temp != nil {
		f.temp.Close()
	}
}

// reader reads the file from its start.
func (f localFile) reader() *io.SectionReader { return io.NewSectionReader(f, 0, f.Size()) }

// tempDir prefers /var/tmp, because /tmp is often in memory.
func tempDir() string {
	if _, err := os.Stat("/var/tmp"); err == nil {
		return cmp.Or(os.Getenv("TMPDIR"), "/var/tmp")
	}
	return os.TempDir()
}

// saveTemporarily writes data to a sparse file without a name, which also disappears after a crash.
func (r *Request) saveTemporarily(ctx context.Context, data io.Reader) (localFile, error) {
	f, err := os.CreateTemp(tempDir(), "glimpse-push-")
	if err != nil {
		return localFile{}, tempError(err)
	}
	w := &sparseWriter{file: f}
	if err = tempError(os.Remove(f.Name())); err == nil {
		err = r.copyData(ctx, w, data)
	}
	if err == nil {
		err = tempError(f.Truncate(w.size))
	}
	if err != nil {
		f.Close()
		return localFile{}, err
	}
	return localFile{io.NewSectionReader(NewFile(f), 0, w.size), f}, nil
}

func tempError(err error) error {
	if err == nil {
		return nil
	}
	return imageapi.Wrap(imageapi.Failed, err, "can't write a temporary file; set TMPDIR to a folder with enough space")
}

// copyData is io.Copy that reports its progress and ends with ctx.
func (r *Request) copyData(ctx context.Context, to io.Writer, from io.Reader) error {
	_, err := io.CopyBuffer(progressWriter{ctx, to, r.Progress}, struct{ io.Reader }{from}, make([]byte, 256<<10))
	return err
}

type progressWriter struct {
	ctx      context.Context
	to       io.Writer
	progress func(int64)
}

func (w progressWriter) Write(p []byte) (int, error) {
	if err := w.ctx.Err(); err != nil {
		return 0, err
	}
	w.progress(int64(len(p)))
	return w.to.Write(p)
}

// sparseWriter leaves holes for zeros.
type sparseWriter struct {
	file *os.File
	size int64
}

func (w *sparseWriter) Write(p []byte) (int, error) {
	if w.size += int64(len(p)); w.size > maxTempFile {
		return 0, tempError(fmt.Errorf("the data has more than %d TiB", maxTempFile>>40))
	}
	if chunk.IsZero(p) {
		return len(p), nil
	}
	n, err := w.file.WriteAt(p, w.size-int64(len(p)))
	return n, tempError(err)
}
