package pull

import (
	"context"
	"errors"
	"io"
	"time"

	"glimpse/cmd/glimpse/client/imageapi"
)

// sink receives the data of an image in order.
type sink interface {
	Write(b []byte) (int, error)
	// reset discards everything that was written. It returns false if this is impossible.
	reset() (bool, error)
}

// streamDownload downloads an image without a manifest.
type streamDownload struct {
	orderedDownload
	out      sink
	verifier *imageapi.Verifier
	offset   int64 // bytes in the sink and in the hash
	counted  int64 // offset of the last progress
}

// forwardSink is a sink that can't be reset.
type forwardSink struct{ io.Writer }

func (forwardSink) reset() (bool, error) { return false, nil }

func (c Config) newStreamDownload(to sink) *streamDownload {
	s := &streamDownload{orderedDownload: c.newOrderedDownload(), out: to, verifier: imageapi.NewVerifier(c.Image)}
	s.maxCorrupt = len(c.Nodes)
	return s
}

// downloadStream continues an earlier download. After a wrong hash, it begins again, from other nodes if there are any.
func (c Config) downloadStream(ctx context.Context, p *partFile) (Report, error) {
	to := &fileSink{part: p}
	s := c.newStreamDownload(to)
	if err := s.loadPartFile(ctx, to); err != nil {
		return s.report, err
	}
	err := s.run(ctx)
	delivering := s.nodes.deliveringNodes()
	if errors.Is(err, imageapi.ErrHashMismatch) && (s.report.Reused > 0 || len(delivering) < len(s.Nodes)) {
		s.report.Corrupt++
		s.corrupt = append(s.corrupt, delivering...)
		if err = s.restart(); err == nil {
			err = s.run(ctx)
		}
	}
	if err != nil {
		if errors.Is(err, imageapi.ErrHashMismatch) {
			p.discard()
		}
		return s.report, err
	}
	if err := p.file.Truncate(s.offset); err != nil { // the sink skips zeros at the end
		return s.report, err
	}
	return s.report, p.commit()
}

// loadPartFile adds the existing data of the part file to the hash.
func (s *streamDownload) loadPartFile(ctx context.Context, to *fileSink) error {
	st, err := to.part.file.Stat()
	if err != nil {
		return err
	}
	n := min(st.Size(), s.Size())
	if !s.verifier.HasHash() { // corrupt data would not be found
		n = 0
	}
	buf := make([]byte, 1<<20)
	for s.offset < n && ctx.Err() == nil {
		k, err := to.part.file.ReadAt(buf[:min(int64(len(buf)), n-s.offset)], s.offset)
		if err != nil {
			return err
		}
		_, _ = s.verifier.Write(buf[:k])
		s.advance(int64(k))
	}
	s.report.Reused, to.offset = s.offset, s.offset
	if err := to.part.file.Truncate(s.offset); err != nil {
		return err
	}
	return ctx.Err()
}

func (s *streamDownload) advance(n int64) {
	s.offset += n
	s.Progress(n)
}

// restart discards all data and begins again.
func (s *streamDownload) restart() error {
	if ok, err := s.out.reset(); err != nil || !ok {
		return err
	}
	s.Progress(-s.offset)
	s.offset, s.report.Reused, s.verifier = 0, 0, imageapi.NewVerifier(s.Image)
	return nil
}

// minProgress is the minimum number of new bytes that counts as progress.
const minProgress = 256 << 10

// run downloads the rest of the image.
func (s *streamDownload) run(ctx context.Context) (err error) {
	s.lastProgress, s.counted = time.Now(), s.offset
	if s.offset < s.Size() {
		err := s.fetch(ctx, func(n *node) error {
			err := s.fetchFrom(ctx, n)
			if s.offset >= s.counted+minProgress { // repeated data does not count
				s.lastProgress, s.counted = time.Now(), s.offset // after a stall, which may take longer than GiveUpTimeout
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	s.report.Nodes = len(s.nodes.deliveringNodes())
	s.report.HashAlgo, err = s.verifier.Finish()
	return err
}

// fetchFrom reads from a node, beginning at the current offset.
func (s *streamDownload) fetchFrom(ctx context.Context, n *node) error {
	if s.offset == s.Size() { // the previous node has sent everything, and then more
		return nil
	}
	body, begin, total, err := s.Session.OpenFrom(ctx, n.URL, s.Image.ID, s.offset, s.Size(), s.StallTimeout)
	if imageapi.IsConflict(err) { // the nodes have sent wrong data, so the next attempt must begin at the start
		if err := s.restart(); err != nil {
			return &fatalError{err}
		}
	}
	if err != nil {
		return err
	}
	defer body.Close()
	if total >= 0 && total != s.Size() {
		return imageapi.Errorf(imageapi.WrongData, "%s has %d bytes of the image, but the image's record says %d", n.URL, total, s.Size())
	}
	skip := int64(0)
	if begin < s.offset { // the server does not support ranges
		if skip, err = s.rewind(); err != nil {
			return &fatalError{err}
		}
	}
	if _, err := io.CopyN(io.Discard, body, skip); err != nil {
		return imageapi.Wrap(imageapi.Unreachable, err, "the transfer from "+n.URL+" failed")
	}
	buf := make([]byte, 1<<20)
	for {
		k, err := body.Read(buf)
		if k > 0 {
			if s.offset+int64(k) > s.Size() {
				return imageapi.Errorf(imageapi.WrongData, "%s sends more than the %d bytes of the image", n.URL, s.Size())
			}
			if _, err := s.out.Write(buf[:k]); err != nil {
				return &fatalError{err}
			}
			_, _ = s.verifier.Write(buf[:k])
			s.nodes.markDelivered(n)
			s.report.Fetched += int64(k)
			s.advance(int64(k))
		}
		switch {
		case errors.Is(err, io.EOF) && s.offset < s.Size():
			return imageapi.Errorf(imageapi.Unreachable, "%s closed the connection after %d of %d bytes", n.URL, s.offset, s.Size())
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		}
	}
}

// rewind prepares the sink for a stream from 0. It returns the number of bytes to skip, because a pipe can't be reset.
func (s *streamDownload) rewind() (int64, error) {
	before := s.offset
	if err := s.restart(); err != nil {
		return 0, err
	}
	if s.offset == 0 {
		return 0, nil
	}
	return before, nil
}

// fileSink writes to a part file from its beginning.
type fileSink struct {
	part   *partFile
	offset int64
}

func (f *fileSink) Write(b []byte) (int, error) {
	err := f.part.writeSparse(b, f.offset)
	if err == nil {
		f.offset += int64(len(b))
		f.part.countWritten(int64(len(b)))
	}
	return len(b), err
}

func (f *fileSink) reset() (bool, error) {
	f.offset = 0
	return true, f.part.file.Truncate(0)
}
