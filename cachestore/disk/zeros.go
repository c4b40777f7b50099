package disk

import (
	"encoding/binary"
	"path/filepath"

	"glimpse/cachestore/chunk"
	"glimpse/registry/base/vfs"
)

const (
	zeroRecordBytes = 12
	maxZeroLogBytes = 64 << 20
)

// encodeZeroRecord returns the log record of a chunk of zeros: the index, its complement, and a
// checksum of the object's hash and the index. So a damaged or misplaced record is never
// valid: it would replace data by zeros.
func encodeZeroRecord(h keyHash, index uint32) []byte {
	le := binary.LittleEndian
	b := le.AppendUint32(nil, index)
	sum := checksum(append(h[:], b...))
	b = le.AppendUint32(b, ^index)
	return le.AppendUint32(b, sum)
}

// parseZeroLog returns the indexes in a log. After an incomplete record it searches for the
// next valid one byte by byte.
func parseZeroLog(h keyHash, b []byte) (indexes []uint32) {
	for len(b) >= zeroRecordBytes {
		index := binary.LittleEndian.Uint32(b)
		if string(encodeZeroRecord(h, index)) == string(b[:zeroRecordBytes]) {
			indexes = append(indexes, index)
			b = b[zeroRecordBytes:]
			continue
		}
		b = b[1:]
	}
	return indexes
}

// MarkZero records that a chunk has only zeros. It needs no reservation.
func (t *Tier) MarkZero(key chunk.Key, index int) error {
	if err := t.checkWritable(); err != nil {
		return err
	}
	h, i := hashKey(key), uint32(index)
	o := t.holdObject(h, true)
	defer t.releaseObject(o)
	if o.isZero(i) {
		return nil
	}
	err := t.inDirectory(o, key, func(dir string) error {
		f, err := t.fs().OpenForAppend(filepath.Join(dir, zeroLogFile))
		if err != nil {
			return err
		}
		return vfs.WriteAndClose(f, false, encodeZeroRecord(h, i))
	})
	if err != nil {
		t.leftovers.add(o.hash)
		t.recordFailure(err)
		return err
	}
	o.shard.mu.Lock()
	defer o.shard.mu.Unlock()
	if o.zeros == nil {
		o.zeros = map[uint32]struct{}{}
	}
	o.zeros[i] = struct{}{}
	t.counters.changes.Add(1)
	return nil
}
