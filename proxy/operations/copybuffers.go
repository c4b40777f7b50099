package operations

import (
	"glimpse/cachestore/chunk"
	"glimpse/proxy/origin"
)

// Buffers is the memory of a node for the parallel reads of copies, and for further parts of uploads.
type Buffers interface {
	// Lend returns a buffer without waiting, or nil.
	Lend() chunk.Buffer
	// LendQuota returns the number of buffers that all borrowers may hold together.
	LendQuota() int
}

// lender returns the buffers for the reads of one copy, or nil if the memory is too small. A command leaves room for
// one part of the destination.
func (s *Service) lender(part int64) origin.Lender {
	if c := s.cfg.Buffers; c != nil && c.LendQuota() >= origin.MinTransferWidth {
		return c.Lend
	}
	size := s.cfg.Geometry.ChunkSize
	left := commandBuffers - part/size
	if s.cfg.Cache != nil || left < origin.MinTransferWidth {
		return nil
	}
	free := make(chan chunk.Buffer, left)
	return func() chunk.Buffer {
		if len(free) > 0 {
			return <-free
		}
		if left == 0 {
			return nil
		}
		left--
		return reusedBuffer{make([]byte, size), free}
	}
}

// reusedBuffer leaves no garbage, which would double the memory of a command.
type reusedBuffer struct {
	data []byte
	free chan<- chunk.Buffer
}

func (b reusedBuffer) Bytes() []byte { return b.data }
func (b reusedBuffer) Release()      { b.free <- b }
