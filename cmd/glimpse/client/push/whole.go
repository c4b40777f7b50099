package push

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/proxy/operations/inspect"
	"glimpse/registry/image"
)

// checkEmpty refuses a source without data. Such a source is usually the output of a program that has failed, and its
// image could replace a good one. Only a record that points to volumes needs no data.
func (r *Request) checkEmpty(source string, size int64) error {
	//mutate:true cmd/glimpse.TestPushRefusesSourceWithoutData
	if size > 0 || r.pointsToVolumes() {
		return nil
	}
	return imageapi.Errorf(imageapi.WrongData, "%s is empty, so it is no disk. "+
		"For an image without data, push an empty file with --disk-format raw, "+
		"and without --hide-others and --if-changed", source)
}

func (r *Request) pointsToVolumes() bool { return r.Attributes[image.VolumesProperty] != nil }

// wantsAnyFile reports whether the user has asked for a local file as it is, promises no disk and replaces no image.
func (r *Request) wantsAnyFile() bool {
	format := r.Attributes["disk_format"]
	return r.File != nil && r.KeepBytes && (format == nil || format == "raw") && !r.Replaces && !r.IfChanged
}

// waitForData reads the first byte of the stream, so that an empty stream creates no image.
func (r *Request) waitForData(ctx context.Context) error {
	reading, stop := context.WithCancel(ctx)
	defer stop()
	first, err := io.ReadAll(cancelableReader(reading, io.LimitReader(r.Stream, 1)))
	if err != nil && ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		return imageapi.Wrap(imageapi.Failed, err, "can't read standard input")
	}
	if len(first) > 0 { // a terminal would wait for more input after its end
		r.Stream = io.MultiReader(bytes.NewReader(first), r.Stream)
	} else {
		r.Stream = bytes.NewReader(nil)
	}
	return r.checkEmpty("standard input", int64(len(first)))
}

// hasFormat reports whether the image is a bare disk with one of these formats.
func (r *Request) hasFormat(formats ...string) bool {
	format, _ := r.Attributes["disk_format"].(string)
	return r.Attributes["container_format"] == "bare" && slices.Contains(formats, format)
}

// mayBePartial reports whether the data can show that it is only a part of a disk.
func (r *Request) mayBePartial() bool { return r.hasFormat("qcow2", "vmdk", "vhd", "vhdx", "vdi") }

// checkWhole refuses a file that holds only a part of its disk.
func (r *Request) checkWhole(ctx context.Context, f localFile) error {
	if !r.mayBePartial() {
		return nil
	}
	return markPartial(inspect.CheckWhole(f.Size(), func(p []byte, off int64) error {
		if n, err := f.ReadAt(p, off); n < len(p) {
			return imageapi.Wrap(imageapi.Failed, err, "can't read the file")
		}
		return ctx.Err()
	}))
}

func markPartial(err error) error {
	if partial, ok := errors.AsType[inspect.PartialError](err); ok {
		return imageapi.Errorf(imageapi.WrongData, "%s", partial)
	}
	return err
}

// confirmWhole deletes an imported image if its file was empty or needs a parent. Services import both.
func (r *Request) confirmWhole(ctx context.Context, m imageapi.Image) (warning string, err error) {
	if m.Size == nil {
		return "", nil
	}
	err = r.checkEmpty("the file at the URL", *m.Size)
	isUnchanged := m.DiskFormat != nil && *m.DiskFormat == r.Attributes["disk_format"]
	if err == nil && isUnchanged && r.hasFormat("vhd", "vhdx", "vdi") { // other formats would need many requests
		err = inspect.CheckWhole(*m.Size, func(p []byte, off int64) error { return r.readImage(ctx, m, p, off) })
		if _, isPartial := errors.AsType[inspect.PartialError](err); err != nil && !isPartial && ctx.Err() == nil {
			return fmt.Sprintf("nothing has checked that the file is a whole disk: %v", err), nil
		}
	}
	if err == nil {
		return "", nil
	}
	if deleteErr := r.deleteImage(ctx, m.ID); deleteErr != nil {
		return "", fmt.Errorf("%w; could not delete image %s: %w", markPartial(err), m.ID, deleteErr)
	}
	return "", markPartial(err)
}

func (r *Request) readImage(ctx context.Context, m imageapi.Image, p []byte, off int64) error {
	body, err := r.Session.OpenRange(ctx, r.Session.Endpoint, m.ID, off, int64(len(p)), *m.Size, r.StallTimeout)
	if err != nil {
		return err
	}
	defer body.Close()
	_, err = io.ReadFull(body, p)
	return err
}
