package cachestore

import (
	"io"
	"testing"
	"testing/synctest"

	"glimpse/bench/testkit"
	"glimpse/cachestore/vfs"
)

// queueSender is a connection whose kernel can queue a fixed number of bytes.
type queueSender struct {
	io.Writer
	loan  vfs.Loan
	queue int64
}

func (s *queueSender) FileLoan() *vfs.Loan            { return &s.loan }
func (s *queueSender) QueueBytes() (int64, bool)      { return s.queue, true }
func (s *queueSender) SendPipe(_, n int) (int, error) { return n, nil }

// Nothing confirms a file after the last chunk has begun, so no page may still wait in a socket then.
func TestPagesLeaveAllQueuesBeforeLastChunk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const chunks, chunkSize = 8, 64 * kib
		data := randomImage(chunks * chunkSize)
		l := openStore(t, testConfig(folderBuffers), newFakeDisk()).NewLevel("home", &origin{data: data})
		for queue, lentChunks := range map[int64]int64{1: 6, 2 * chunkSize: 5, 2*chunkSize + 1: 4, 7 * chunkSize: 0} {
			for index := range int64(chunks) {
				r, err := l.newReader(t.Context(), testObject(data), index*chunkSize, -1)
				testkit.Must(t, err)
				testkit.Must(t, r.waitForFirstByte())
				b := r.newBlockWriter(&queueSender{queue: queue})
				if isLent := b.to != nil; isLent != (index < lentChunks) {
					t.Errorf("with a queue of %d bytes, chunk %d is sent as pages: %t", queue, index, isLent)
				}
				b.end()
				testkit.Must(t, r.Close())
			}
		}
	})
}
