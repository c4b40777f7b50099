package chunk

import "time"

// Purpose says why data is read or written. A full disk decides with it what stays. Nodes send these numbers to each
// other.
type Purpose uint8

const (
	// ForClient is a use of the image.
	ForClient Purpose = iota
	// ForRemoteClient is a read for a client of another node. That node reports the use.
	ForRemoteClient
	// ForLater is no use, but clients will probably come: an upload, hashing, or a copy to another store.
	ForLater
	// ForArchive is data that probably nobody reads, such as a snapshot. It takes only free space.
	ForArchive
	// ForPopular copies data that clients have used repeatedly on another node.
	ForPopular
)

// HasClient reports whether a client needs the data now.
func (p Purpose) HasClient() bool { return p == ForClient || p == ForRemoteClient }

// BackgroundPurpose returns the purpose of work without a client, for an image with these properties. Nova sets
// image_type. Users can set it too, but the property only lowers the rank of data that nobody has read.
func BackgroundPurpose(properties map[string]string) Purpose {
	if kind := properties["image_type"]; kind == "snapshot" || kind == "backup" {
		return ForArchive
	}
	return ForLater
}

// With returns the object with another purpose.
func (o Object) With(p Purpose) Object {
	o.Purpose = p
	return o
}

// Role says what the loss of a node's copy costs. A lower value is more important. 0 means unknown.
type Role uint8

const (
	// Owned data would come from the store again, or over a WAN.
	Owned Role = iota + 1
	// Standby data is the copy of a zone that has a fast link to the home owner.
	Standby
	// FurtherCopy only saves a read from a neighbour. With the purpose ForPopular, it is the second copy.
	FurtherCopy
)

// Reads counts how often clients have read a chunk. A range counts by its share of the chunk, so the ranges of one
// download add up to OneRead.
type Reads uint16

// OneRead is one read of a whole chunk.
const OneRead Reads = 1 << 10

// Plus returns the sum, up to a limit above which all data is equally popular.
func (r Reads) Plus(more Reads) Reads { return Reads(min(int(r)+int(more), 32*int(OneRead))) }

// Visit is one or more reads of a chunk. The times belong to the last one.
type Visit struct {
	Reads Reads
	Began time.Time // of the whole download
	Ended time.Time // of the read of this chunk
}

// After returns the reads that count after an earlier visit. Concurrent downloads count once, because the boot of one
// group of guests does not make an image popular.
func (v Visit) After(earlierEnd time.Time) Reads {
	//mutate:false bench/sim.TestPopularImagesStay
	if v.Began.Before(earlierEnd) {
		return v.Reads - min(v.Reads, OneRead)
	}
	return v.Reads
}
