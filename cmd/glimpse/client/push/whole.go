package push

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"regexp"
	"strings"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/proxy/formats/inspect"
	"glimpse/registry/image"
)

// checkEmpty refuses a source without data. Such a source is usually the output of a program that has failed, and its
// image could replace a good one. Only a record that points to volumes needs no data.
func (r *Request) checkEmpty(source string, size int64) error {
	//mutate:true cmd/glimpse/commands.TestPushRefusesSourceWithoutData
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

// mayBePartial reports whether the data can show that it is only a part of a disk.
func (r *Request) mayBePartial() bool {
	return inspect.MayBePartial(fmt.Sprint(r.Attributes["disk_format"]), fmt.Sprint(r.Attributes["container_format"]))
}

// checkWhole refuses a file that holds only a part of its disk.
func (r *Request) checkWhole(ctx context.Context, f localFile) error {
	if !r.mayBePartial() {
		return nil
	}
	return markPartial(inspect.NewTables(ctx).Check(f.Size(), func(p []byte, off int64) error {
		if n, err := f.ReadAt(p, off); n < len(p) {
			return imageapi.Wrap(imageapi.Failed, err, "can't read the file")
		}
		return ctx.Err()
	}))
}

// refusedPart matches the messages with which a node ends the import of such a file.
var refusedPart = regexp.MustCompile(`^the import failed: (The (\w+ )?file (is (empty|cut off|damaged)|holds only).*)`)

// markPartial gives the code WrongData to the refusal of a part of a disk, whether this machine or a node has refused.
func markPartial(err error) error {
	if partial, ok := errors.AsType[inspect.PartialError](err); ok {
		return imageapi.Errorf(imageapi.WrongData, "%s", partial)
	}
	if imageapi.CodeOf(err) == imageapi.Failed {
		if found := refusedPart.FindStringSubmatch(err.Error()); found != nil {
			return imageapi.Errorf(imageapi.WrongData, "%s", strings.TrimSuffix(found[1], "."))
		}
	}
	return err
}

// pushStream uploads a stream while it arrives.
func (r *Request) pushStream(ctx context.Context) (result Result, err error) {
	tables := inspect.NewTables(ctx)
	if r.mayBePartial() {
		r.Stream = &wholeStream{from: r.Stream, tables: tables}
	}
	var start streamStart
	r.Stream = io.TeeReader(r.Stream, &start)
	r.BeginStep("pushing", -1)
	if result.Image, result.Proof, err = r.createOrResume(ctx, r.Run, nil); err == nil {
		r.warnOfArchive(ctx, start.reader())
		result.Warning, err = r.confirmWhole(ctx, result.Image, tables)
	}
	return result, markPartial(err)
}

// wholeStream ends with an error instead of io.EOF if its tables refuse the file.
type wholeStream struct {
	from   io.Reader
	tables *inspect.Tables
	size   int64
	end    error
}

func (s *wholeStream) Read(p []byte) (int, error) {
	if s.end != nil {
		return 0, s.end
	}
	n, err := s.from.Read(p)
	_, _ = s.tables.Write(p[:n]) // never fails
	s.size += int64(n)
	size := int64(math.MaxInt64)
	if err == io.EOF { // an error that wraps io.EOF is no end
		size = s.size
	}
	if s.end = markPartial(s.tables.Verdict(size)); s.end != nil {
		return 0, s.end
	}
	return n, err
}

// confirmWhole deletes a new image if its file is empty or holds only a part of its disk. Glance and older nodes import
// such files. It reads those tables from the image that this machine has not seen.
func (r *Request) confirmWhole(ctx context.Context, m imageapi.Image, t *inspect.Tables) (warning string, err error) {
	if m.Size == nil {
		return "", nil
	}
	err = r.checkEmpty("the file at the URL", *m.Size)
	isUnchanged := m.DiskFormat != nil && *m.DiskFormat == r.Attributes["disk_format"]
	//mutate:false TestPushDeletesPartOfDiskThatServiceAccepts
	if err == nil && isUnchanged && r.mayBePartial() {
		file := imageFile{request: r, image: m}
		err = t.Check(*m.Size, func(p []byte, off int64) error { return file.readAt(ctx, p, off) })
		file.close()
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

// imageFile reads parts of an image. Some caches and stores of Glance lack ranges, so it can also skip through a
// download of the whole file.
type imageFile struct {
	request *Request
	image   imageapi.Image
	whole   io.ReadCloser // nil while ranges work
	pos     int64         // in whole
}

func (f *imageFile) readAt(ctx context.Context, p []byte, off int64) error {
	s, id, size, stall := f.request.Session, f.image.ID, *f.image.Size, f.request.StallTimeout
	if f.whole == nil {
		part, err := s.OpenRange(ctx, s.Endpoint, id, off, int64(len(p)), size, stall)
		if err == nil {
			defer part.Close()
			_, err = io.ReadFull(part, p)
			return err
		}
	}
	if f.whole == nil || off < f.pos {
		f.close()
		whole, _, _, err := s.OpenFrom(ctx, s.Endpoint, id, 0, size, stall)
		if err != nil {
			return err
		}
		f.whole, f.pos = whole, 0
	}
	_, err := io.CopyN(io.Discard, f.whole, off-f.pos)
	if err == nil {
		_, err = io.ReadFull(f.whole, p)
	}
	f.pos = off + int64(len(p))
	return err
}

func (f *imageFile) close() {
	if f.whole != nil {
		_ = f.whole.Close() // all needed data was read
		f.whole = nil
	}
}
