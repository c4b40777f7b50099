package cachestore

import (
	"io"

	"glimpse/cachestore/vfs"
)

// minPagesResponse is the length up to which most of a response is its end, which is always a copy.
const minPagesResponse = 64 << 20

// fileSender is a connection that can send the pages of files; see vfs.Loan. The loan belongs to the connection,
// because another reader may continue the response, and must then confirm the files.
type fileSender interface {
	FileLoan() *vfs.Loan
	// QueueBytes returns the number of bytes that can wait in the kernel for the client. It returns false if the
	// connection needs copies.
	QueueBytes() (int64, bool)
	// SendPipe sends n bytes from a pipe. It sends fewer without an error if the client is slow.
	SendPipe(pipe, n int) (int, error)
}

// loanOf returns nil if w can't send pages.
func loanOf(w io.Writer) *vfs.Loan {
	to, ok := w.(fileSender)
	if !ok {
		return nil
	}
	return to.FileLoan()
}

// confirmFiles runs before each chunk. It fails if a file has changed while its pages could be in a queue.
func (r *reader) confirmFiles(w io.Writer) error {
	loan := loanOf(w)
	//mutate:true cmd/tests/systest.TestOverwrittenFileGivesNoCleanResponse
	if loan == nil {
		return nil
	}
	return loan.Confirm(r.pos)
}

// blockWriter sends the checked blocks of one chunk: their pages if possible, and else the copy.
type blockWriter struct {
	io.Writer
	reader *reader
	to     fileSender // nil: all blocks are copies
	due    int64      // the position at which the chunk has left all queues
}

// newBlockWriter must come before the reads of the current chunk. The caller must call end.
func (r *reader) newBlockWriter(w io.Writer) *blockWriter {
	b := &blockWriter{Writer: w, reader: r}
	g := r.store.geometry
	chunkEnd, lastConfirmation := g.ChunkOffset(r.current.index+1), g.ChunkOffset(g.ChunkIndex(r.end-1))
	to, ok := w.(fileSender)
	r.sendsPages = r.sendsPages && ok
	if !ok || chunkEnd >= lastConfirmation {
		return b
	}
	queue, ok := to.QueueBytes()
	r.sendsPages = r.sendsPages && ok
	//mutate:replace TestPagesLeaveAllQueuesBeforeLastChunk && chunkEnd+queue <= lastConfirmation =>
	if ok && chunkEnd+queue <= lastConfirmation {
		b.to, b.due = to, chunkEnd+queue
		to.FileLoan().Begin()
	}
	return b
}

func (b *blockWriter) Write(block []byte) (n int, err error) {
	if b.to != nil {
		n, err = b.to.FileLoan().Send(block, b.due, b.to.SendPipe)
	}
	if err != nil || n == len(block) {
		return n, err
	}
	k, err := b.Writer.Write(block[n:])
	return n + k, err
}

func (b *blockWriter) end() {
	if b.to != nil {
		b.reader.sendsPages = b.to.FileLoan().WasCheap()
		b.to.FileLoan().End()
	}
}
