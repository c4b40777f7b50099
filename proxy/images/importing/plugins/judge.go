package plugins

import (
	"bytes"
	"io"

	"glimpse/proxy/formats/unpack"
	"glimpse/registry/image"
)

// Judge looks at the start of the data as glimpse push looks at a file with this name. It reports whether the data is a disk with
// the format of the image, and returns an error if the data surely has no disk. Body then starts at its first byte again. After an
// error, Body is closed.
func (d *Data) Judge(name string) (fits bool, err error) {
	source := d.Body
	head, err := io.ReadAll(io.LimitReader(source, unpack.HeadSize))
	if err != nil {
		_ = source.Close()
		return false, err
	}
	d.Body = rewoundBody{io.MultiReader(bytes.NewReader(head), source), source}
	v, refusal := unpack.Look(bytes.NewReader(head), unpack.Options{Name: name, Size: -1, Limits: nodeLimits})
	//mutate:true proxy/images/importing.TestCheckedFileIsJudgedBeforeImageIsActive
	if refusal == nil || image.KindOf(refusal) != image.Invalid {
		return refusal == nil && v.Format == textOf(d.Image.DiskFormat), nil
	}
	defer source.Close()
	return false, preferMismatch(d.takeExpectation(), image.Errorf(image.Invalid, "%s%s", image.RefusedFilePrefix, refusal))
}

type rewoundBody struct {
	io.Reader
	io.Closer
}
