package unpack

import (
	"bufio"
	"context"
	"errors"
	"io"
)

// ErrOtherFile is the cause if an archive has no disk, but may be what the user wants. Only Open returns this cause, and only
// for the declared format raw. The caller then reads the file again with Decompress, and passes the result to CheckArchives.
var ErrOtherFile = errors.New("the file is another kind of image")

// keepsOtherFiles reports whether the caller handles ErrOtherFile.
func (u *unpacker) keepsOtherFiles() bool { return u.Format == "raw" && u.chosen == nil }

// OpenOrRewind is Open. If ErrOtherFile comes early, again reads the file from its start. Otherwise again is nil.
func OpenOrRewind(ctx context.Context, r io.Reader, o Options) (d Disk, again io.Reader, err error) {
	// A source repeats its error for the second reader.
	kept := &recorder{from: &source{unpacker: &unpacker{ctx: ctx}, from: r}}
	d, err = Open(ctx, kept, o)
	if start, ok := kept.stop(); ok && errors.Is(err, ErrOtherFile) {
		again = start
	}
	return d, again, err
}

// CheckArchives reads a file to its end. It returns an error if a compression, or the tar archive inside, is cut or damaged.
func CheckArchives(ctx context.Context, r io.Reader, l Limits) error {
	u, f := begin(ctx, r, Options{Size: -1, Limits: l})
	for depth := 0; f.err == nil && depth < maxLayers && kindOf(f.head).decompress != nil; depth++ {
		f = u.decompress(f, kindOf(f.head))
	}
	if f.err != nil {
		return f.err
	}
	content := bufio.NewReaderSize(f.reader(), bufferSize)
	var err error
	if kindOf(f.head).name == "tar" {
		for members := listTar(content); err == nil; {
			_, _, err = members.next()
		}
		if !isEnd(err) {
			return u.explain("tar", err)
		}
	}
	_, err = io.Copy(io.Discard, content)
	return err
}
