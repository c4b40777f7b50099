package plugins

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"syscall"

	"glimpse/proxy/formats/inspect"
	"glimpse/registry/base/vfs/gate"
	"glimpse/registry/image"
)

// qemuFormats maps the disk formats that can be converted to the names of qemu-img.
var qemuFormats = map[string]string{"raw": "raw", "qcow2": "qcow2", "vmdk": "vmdk", "vhd": "vpc", "vhdx": "vhdx", "vdi": "vdi"}

// convert converts the disk format, except that of CD images, which would no longer boot.
func (p *Pipeline) convert(ctx context.Context, d Data, _ []string) (Data, error) {
	format := ""
	if d.Image.DiskFormat != nil {
		format = *d.Image.DiskFormat
	}
	if format == "raw" && format == p.config.ConvertTo {
		d.Body = newRawBody(d.Body)
		return d, nil
	}
	if format == p.config.ConvertTo { // the upload checks that the data has this format
		d.MustBeWhole = true
		return d, nil
	}
	if format == "iso" {
		return d, nil
	}
	defer d.Body.Close()
	d.Body = d.takeExpectation()
	if qemuFormats[format] == "" {
		return Data{}, image.Errorf(image.Invalid, "This service converts all images to %s, and can't convert the disk format %.20q. Import a disk format such as qcow2, vmdk or raw.", p.config.ConvertTo, format)
	}
	watched, stop := p.watchSpace(ctx)
	defer stop()
	in, err := p.newWorkFile(watched)
	if err != nil {
		return Data{}, err
	}
	defer in.Close()
	found, size, err := p.spool(watched, in.file, d.Body)
	if err != nil {
		return Data{}, err
	}
	if err := p.checkContent(found, format); err != nil {
		return Data{}, err
	}
	if err := p.checkWhole(watched, in.file, size); err != nil {
		return Data{}, err
	}
	out, err := p.newWorkFile(ctx)
	if err != nil {
		return Data{}, err
	}
	out.size, err = p.runConversion(watched, in.file, out.file, format, found.VirtualSize)
	if err != nil {
		out.Close()
		return Data{}, err
	}
	target, container := p.config.ConvertTo, "bare"
	d.Image.DiskFormat, d.Image.ContainerFormat = &target, &container
	d = Data{Body: out, Size: out.size, Image: d.Image}
	if target == "raw" {
		d.Body = newRawBody(out) // an image can contain another one
	}
	return d, nil
}

// checkContent returns an error if the data must not be given to qemu-img.
func (p *Pipeline) checkContent(found inspect.Result, format string) error {
	if err := found.CheckFormat(format); err != nil {
		return image.Errorf(image.Unsupported, "Image content does not match disk_format: %w", err)
	}
	if format == "raw" {
		if err := checkRawContent(found); err != nil {
			return err
		}
	}
	//mutate:false TestUnsafeImageNeverReachesQemu
	if err := found.CheckSafety(p.config.IgnoredGPTChecks); err != nil {
		return image.Errorf(image.Unsupported, "Image failed safety checks: %w", err)
	}
	if found.VirtualSize < 0 {
		return image.Errorf(image.Unsupported, "The size of the disk in the image can't be read.")
	}
	return p.checkSize(found.VirtualSize)
}

func (p *Pipeline) checkSize(n int64) error {
	if p.config.SizeLimit > 0 && n > p.config.SizeLimit {
		return image.Errorf(image.TooLarge, "The converted image exceeds the size limit of %d bytes.", p.config.SizeLimit)
	}
	return nil
}

var zeros [64 << 10]byte

// spool writes the data to a file and inspects it. It leaves holes for zeros.
func (p *Pipeline) spool(ctx context.Context, f *os.File, body io.Reader) (inspect.Result, int64, error) {
	found, size, buffer := inspect.New(), int64(0), make([]byte, 1<<20)
	for {
		n, err := fill(body, buffer)
		_, _ = found.Write(buffer[:n]) // never fails
		for at := 0; at < n; at += len(zeros) {
			part := buffer[at:min(n, at+len(zeros))]
			if bytes.Equal(part, zeros[:len(part)]) {
				continue
			}
			if err := p.folder.WriteAt(ctx, f, part, size+int64(at)); err != nil {
				return inspect.Result{}, 0, p.fileError(ctx, err)
			}
		}
		size += int64(n)
		if e := p.checkSize(size); e != nil {
			return inspect.Result{}, 0, e
		}
		switch {
		case ctx.Err() != nil:
			return inspect.Result{}, 0, context.Cause(ctx)
		case err == nil:
			continue
		//mutate:replace TestIncompleteSourceIsNotConverted err != io.EOF => !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF)
		case err != io.EOF: //nolint:errorlint // an error that wraps it is no end
			return inspect.Result{}, 0, err
		}
		if err := p.folder.DoLong(ctx, func() error { return f.Truncate(size) }, nil); err != nil {
			return inspect.Result{}, 0, p.fileError(ctx, err)
		}
		return found.Finish(), size, nil
	}
}

// fill returns the error of r unchanged. io.ReadFull reports the end of r with the error that a cut download has too.
func fill(r io.Reader, buffer []byte) (n int, err error) {
	for n < len(buffer) && err == nil {
		var k int
		k, err = r.Read(buffer[n:])
		n += k
	}
	return n, err
}

func (p *Pipeline) fileError(ctx context.Context, err error) error {
	if gate.HasLeft(err) && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if pe, ok := errors.AsType[*os.PathError](err); ok {
		err = pe.Err
	}
	p.config.Log.Error("can't write the files of a conversion", "folder", p.config.WorkDir, "error", err)
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return errNoSpace
	}
	return image.Wrap(image.Unavailable, err, "The service can't write the files for the conversion.")
}

var errNoSpace = image.Errorf(image.Unavailable, "The service has too little disk space to convert this image. Try again later.")

// checkRawContent returns an error if a raw disk contains an image in another format. Such a disk boots
// nowhere, and a hypervisor that detects the format again could open files that the image names.
func checkRawContent(found inspect.Result) error {
	if found.Format == "raw" || found.Format == "gpt" {
		return nil
	}
	return image.Errorf(image.Unsupported, "disk_format is raw, but the content is %s. Import the image with the right disk_format.", found.Format)
}

// rawBody is the data of a raw disk. It ends with an error instead of io.EOF if checkRawContent fails.
type rawBody struct {
	io.ReadCloser
	found *inspect.Inspector
	end   error
}

func newRawBody(b io.ReadCloser) *rawBody { return &rawBody{ReadCloser: b, found: inspect.New()} }

func (b *rawBody) Read(p []byte) (int, error) {
	if b.end != nil {
		return 0, b.end
	}
	n, err := b.ReadCloser.Read(p)
	_, _ = b.found.Write(p[:n]) // never fails
	if err == io.EOF {
		if b.end = checkRawContent(b.found.Finish()); b.end == nil {
			b.end = io.EOF
		}
		err = b.end
	}
	return n, err
}
