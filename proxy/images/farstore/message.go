package farstore

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/twins"
	"glimpse/registry"
	"glimpse/registry/image"

	"github.com/klauspost/compress/zstd"
)

// The first message of a connection is one of these calls. Their names never change.
const (
	opStat    = "stat"
	opInUse   = "in_use"
	opDirect  = "direct_location"
	opDispose = "dispose"
	opSweep   = "sweep"
	opCheck   = "check"
	opCopy    = "copy"   // the answer is followed by opMark and opLook
	opOpen    = "open"   // the answer is followed by opData and opEnd
	opCreate  = "create" // the answer is followed by opData and the calls of a writer
)

// Later messages. Only opData and opEnd get no answer, but a worker answers the first opData that fails.
const (
	opData   = "data"
	opEnd    = "end"
	opName   = "public_name"
	opBegin  = "begin"
	opCommit = "commit"
	opCancel = "cancel"
	opMark   = "mark"
	opLook   = "look"
)

// message is a call, or the answer with the same Op. Each Op uses some of the fields.
type message struct {
	Op       string   `json:"op"`
	Declined string   `json:"declined,omitempty"` // why the worker has done nothing; another node may take the call
	Failure  *failure `json:"failure,omitempty"`

	Store     string `json:"store,omitempty"`
	Upload    string `json:"upload,omitempty"` // the token of a row in the database, not that of a user
	Image     string `json:"image,omitempty"`
	At        place  `json:"at,omitzero"`
	Validator []byte `json:"validator,omitempty"`
	Identity  string `json:"identity,omitempty"`
	Off       int64  `json:"off,omitempty"`
	Size      int64  `json:"size,omitempty"`
	Zeros     int64  `json:"zeros,omitempty"` // replaces the data

	Purpose   backends.Purpose `json:"purpose,omitempty"`
	Proposed  bool             `json:"proposed,omitempty"`
	NoRetries bool             `json:"no_retries,omitempty"`
	Publish   bool             `json:"publish,omitempty"`
	Holes     bool             `json:"holes,omitempty"`
	InUse     bool             `json:"in_use,omitempty"`
	Idle      time.Duration    `json:"idle,omitempty"`
	Swept     registry.Report  `json:"swept,omitzero"`
	Checked   CheckReport      `json:"checked,omitzero"`

	Location int64       `json:"location,omitempty"` // the id of its row
	Facts    twins.Facts `json:"facts,omitzero"`
	Mark     string      `json:"mark,omitempty"` // the name of a test object
	Absent   bool        `json:"absent,omitempty"`

	data []byte // compressed
}

var (
	errUploadOver = image.Errorf(image.Gone, "The image was deleted, or its upload ended, while data was being received.")
	errNeedsToken = image.Errorf(image.Invalid, "The store writes with the token of the user, and tokens don't travel between nodes. "+
		"Send the request to a node that has this store in its configuration.")
)

// knownErrors keep their identity between nodes. Their names never change.
var knownErrors = map[string]error{
	"exists": backends.ErrExists, "full": backends.ErrFull, "in_use": backends.ErrInUse, "not_found": backends.ErrNotFound,
	"changed": backends.ErrChanged, "unavailable": backends.ErrUnavailable, "circuit_open": backends.ErrCircuitOpen,
	"unsupported": errors.ErrUnsupported, "short": io.ErrUnexpectedEOF, "upload_over": errUploadOver, "needs_token": errNeedsToken,
	"no_folder": backends.ErrNoFolder, "not_writable": backends.ErrNotWritable, "vacant": backends.ErrVacant,
	"over_limit": backends.ErrOverLimit, "slow_down": backends.ErrSlowDown, "no_node": twins.ErrNoNode,
	"unnamed_place": backends.ErrUnnamedPlace,
}

// failure is an error of a worker. The errors of stores and of the database contain neither credentials nor URLs.
type failure struct {
	Text  string   `json:"text"`
	Kinds []string `json:"kinds"`
}

func newFailure(err error) *failure {
	if err == nil {
		return nil
	}
	f := &failure{Text: err.Error()}
	for name, known := range knownErrors {
		if errors.Is(err, known) {
			f.Kinds = append(f.Kinds, name)
		}
	}
	if image.KindOf(err) == image.Unavailable { // the database
		f.Kinds = append(f.Kinds, "unavailable")
	}
	return f
}

// asOutage removes the fault of a folder from the error of a node outside the zone of a store. That node may only lack the link.
func asOutage(err error) error {
	if !backends.IsFolderFault(err) {
		return err
	}
	return &failure{Text: err.Error(), Kinds: []string{"circuit_open", "unavailable"}}
}

func (f *failure) Error() string { return f.Text }

func (f *failure) Unwrap() (all []error) {
	for _, name := range f.Kinds {
		if known := knownErrors[name]; known != nil {
			all = append(all, known)
		}
	}
	return all
}

func (m message) err() error {
	if m.Failure == nil {
		return nil
	}
	return m.Failure
}

// blockSize is the largest number of bytes that the data of one message stands for.
const blockSize = 512 << 10

// The fastest level keeps up with the hashes of an upload. The options are constant, so they cause no error.
var (
	encoder = sync.OnceValue(func() *zstd.Encoder {
		//mutate:replace TestDamagedDataIsNotCommitted CRC(true) => CRC(false)
		e, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(blockSize), zstd.WithEncoderCRC(true))
		return e
	})
	decoder = sync.OnceValue(func() *zstd.Decoder {
		d, _ := zstd.NewReader(nil, zstd.WithDecoderMaxMemory(maxData))
		return d
	})
)

var zeroBlock [blockSize]byte

// dataMessage returns the message for a block that begins at the offset off of the transfer.
func dataMessage(off int64, block []byte) message {
	if chunk.IsZero(block) {
		return message{Op: opData, Off: off, Zeros: int64(len(block))}
	}
	return message{Op: opData, Off: off, data: encoder().EncodeAll(block, nil)}
}

// block returns the data of a message that must begin at the offset off. It uses the memory of buffer. Zeros are not included.
func (m message) block(off int64, buffer []byte) ([]byte, error) {
	block, err := decoder().DecodeAll(m.data, buffer[:0])
	//mutate:replace TestWorkerCommitsOnlyCompleteData m.Off != off => false
	//mutate:replace TestWorkerCommitsOnlyCompleteData m.Zeros < 0 => false
	if err != nil || m.Off != off || m.Zeros < 0 {
		return nil, fmt.Errorf("%w: the data from the other node is damaged", backends.ErrUnavailable)
	}
	return block, nil
}
