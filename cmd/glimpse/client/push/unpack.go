package push

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/proxy/formats/unpack"
	"glimpse/registry/image"
)

const (
	// maxWindow is the memory that the largest settings of xz and zstd need.
	maxWindow = 2 << 30
	// defaultSizeCap limits an unpacked disk if the service does not name its limit. It is the default of Glance.
	defaultSizeCap = 1 << 40
	// keepBytes ends the errors for which the user may know better.
	keepBytes = "To upload the file as it is, set --disk-format or --container-format"
)

// unpackOptions describes the file of the request. size is -1 if it is unknown.
func (r *Request) unpackOptions(size int64) unpack.Options {
	format, _ := r.Attributes["disk_format"].(string)
	return unpack.Options{Name: r.FileName, Size: size, Format: format, Window: maxWindow}
}

// judge says what a file is. If the user has named a format, it only detects a missing disk format.
func (r *Request) judge(f localFile) (v unpack.Verdict, err error) {
	if !r.KeepBytes {
		v, err = unpack.Look(f.reader(), r.unpackOptions(f.Size()))
	} else if r.Attributes["disk_format"] == nil {
		var head []byte
		if head, err = readHead(f.reader()); err == nil {
			v.Format, err = unpack.DetectFormat(head)
		}
	}
	return v, refusalError(err)
}

// unpack replaces an archive by the disk in it, and returns the disk format.
func (r *Request) unpack(ctx context.Context, f *localFile) (format string, err error) {
	var features imageapi.Features
	listFeatures := func() (err error) { features, err = r.Session.ListFeatures(ctx); return err }
	if err := imageapi.Retry(ctx, listFeatures); err != nil {
		return "", err
	}
	o := r.unpackOptions(f.Size())
	o.DiskSize = cmp.Or(features.ImageSizeCap, defaultSizeCap)
	o.FoundUEFI = func() { r.needsUEFI = true }
	var saved localFile
	err = unpack.Extract(ctx, f, o, func(disk unpack.Disk) (err error) {
		r.BeginStep("unpacking", -1)
		format = disk.Format
		saved, err = r.saveTemporarily(ctx, disk)
		return err
	})
	if err == nil {
		err = r.checkEmpty("the content of the archive", saved.Size())
	}
	if err != nil {
		saved.close()
		return "", refusalError(err)
	}
	f.close()
	*f = saved
	return format, nil
}

// refusalError adds a code and advice to an error of the package unpack. It returns nil for nil.
func refusalError(err error) error {
	known, ok := errors.AsType[*image.Error](err)
	if !ok || imageapi.CodeOf(err) != 0 {
		return err
	}
	text := strings.TrimSuffix(known.Error(), ".")
	switch {
	case known.Kind == image.Unsupported:
		return imageapi.Errorf(imageapi.Usage, "%s. Push the disk itself. %s", text, keepBytes)
	case known.Kind == image.Invalid && known.Err == nil:
		return imageapi.Errorf(imageapi.WrongData, "%s. %s", text, keepBytes)
	}
	return imageapi.Errorf(imageapi.WrongData, "%s", text)
}
