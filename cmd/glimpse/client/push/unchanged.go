package push

import (
	"bytes"
	"context"
	"io"
	"sync"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/proxy/formats/unpack"
)

// warnOfArchive warns if a format that the user has named has kept a disk in its archive. Other container formats,
// such as ova and compressed, ask for an archive.
func (r *Request) warnOfArchive(ctx context.Context, file io.Reader) {
	if r.KeepBytes && r.hasFormatsOfDisk() && unpack.PacksDisk(ctx, file, r.unpackOptions(-1)) {
		r.addWarning("the image has an archive instead of the disk in it, so no guest can boot from it. " +
			"push unpacks a file or a URL only without --disk-format and --container-format")
	}
}

// warnOfImportedArchive is warnOfArchive for a file that the service has downloaded, and perhaps unpacked.
func (r *Request) warnOfImportedArchive(ctx context.Context, m imageapi.Image, format string) {
	if !r.KeepBytes || !r.hasFormatsOfDisk() {
		return
	}
	head, _ := r.readHeadOfImage(ctx, m, format) // the user has asked for the file as it is, so it needs no check
	if v, _ := r.look(head); v.IsArchive {
		start, _ := r.Session.ReadHead(ctx, m.ID, unpack.StartSize, *m.Size, r.StallTimeout)
		r.warnOfArchive(ctx, bytes.NewReader(start))
	}
}

// streamStart keeps the first bytes of a stream for warnOfArchive.
type streamStart struct {
	mu   sync.Mutex // a read of the stream can outlast the upload
	kept []byte
}

func (s *streamStart) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.kept = append(s.kept, p[:min(len(p), unpack.StartSize-len(s.kept))]...)
	return len(p), nil
}

func (s *streamStart) reader() io.Reader {
	s.mu.Lock()
	defer s.mu.Unlock()
	return bytes.NewReader(s.kept)
}
