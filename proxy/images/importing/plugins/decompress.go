package plugins

import (
	"context"
	"io"

	"glimpse/proxy/formats/unpack"
)

// nodeLimits allow xz -9 and zstd -19. Usual disks stay far below the ratio, even if most of them is empty.
var nodeLimits = unpack.Limits{Window: 64 << 20, Free: 10 << 30, Ratio: 500}

// decompress replaces an archive by its content. Images in the container compressed stay as they are.
func (p *Pipeline) decompress(ctx context.Context, d Data, _ []string) (Data, error) {
	if textOf(d.Image.ContainerFormat) == "compressed" {
		return d, nil
	}
	expected := d.Expected
	source := d.takeExpectation()
	ctx, cancel := context.WithCancel(ctx)
	content, err := p.unpack(ctx, source, d)
	if err != nil {
		cancel()
		defer source.Close()
		return Data{}, preferMismatch(source, err)
	}
	if content.IsArchive {
		d.Size = -1
	} else if checked, ok := source.(*checkedBody); ok { // the upload may compute this hash anyway
		checked.isOff, d.Expected = true, expected
	}
	d.Body = unpackedBody{content.Reader, source, cancel}
	return d, nil
}

// unpack finds the disk in a file. Kernels, ramdisks and containers only lose one compression, as in Glance.
func (p *Pipeline) unpack(ctx context.Context, source io.Reader, d Data) (unpack.Disk, error) {
	o := unpack.Options{Name: d.Name, Size: d.Size, Format: textOf(d.Image.DiskFormat), Limits: nodeLimits}
	o.DiskSize = p.config.SizeLimit
	if d.IsOtherFile {
		return keepOtherFile(ctx, source, o)
	}
	//mutate:true TestKernelsRamdisksAndContainersLoseOnlyOneCompression
	if unpack.IsDisk(o.Format, textOf(d.Image.ContainerFormat)) {
		disk, again, err := unpack.OpenOrRewind(ctx, source, o)
		if again != nil {
			return keepOtherFile(ctx, again, o)
		}
		if err != nil || disk.IsArchive || !disk.IsBootFile {
			return disk, err
		}
		source = disk
	}
	return unpack.Decompress(ctx, source, o)
}

// keepOtherFile removes one compression from an archive without a disk, as Glance does.
func keepOtherFile(ctx context.Context, source io.Reader, o unpack.Options) (unpack.Disk, error) {
	content, err := unpack.Decompress(ctx, source, o)
	if err == nil {
		content.Reader = checkArchive(ctx, content.Reader, o.Limits)
	}
	return content, err
}

func textOf(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// unpackedBody reads the content of a file, and closes the file.
type unpackedBody struct {
	content io.Reader
	source  io.ReadCloser
	cancel  func() // ends a Read that needs no more input
}

func (b unpackedBody) Close() error {
	b.cancel()
	if a, ok := b.content.(*checkedArchive); ok {
		a.stop()
	}
	return b.source.Close()
}

func (b unpackedBody) Read(p []byte) (int, error) {
	n, err := b.content.Read(p)
	if err != nil && err != io.EOF { // an error that wraps io.EOF is no end
		return 0, preferMismatch(b.source, err)
	}
	return n, err
}
