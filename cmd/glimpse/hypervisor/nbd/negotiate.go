package nbd

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// Constants of the protocol: https://github.com/NetworkBlockDevice/nbd/blob/master/doc/proto.md
const (
	serverMagic = 0x4e42444d41474943 // "NBDMAGIC"
	optionMagic = 0x49484156454f5054 // "IHAVEOPT"
	replyMagic  = 0x0003e889045565a9

	fixedNewstyle = 1 << 0 // handshake flags, of both sides
	noZeroes      = 1 << 1

	optExportName = 1
	optAbort      = 2
	optList       = 3
	optInfo       = 6
	optGo         = 7
	optStructured = 8
	optListMeta   = 9
	optSetMeta    = 10

	repAck        = 1
	repServer     = 2
	repInfo       = 3
	repMeta       = 4
	repErrUnsup   = 1<<31 + 1
	repErrInvalid = 1<<31 + 3
	repErrUnknown = 1<<31 + 6

	infoExport    = 0
	infoBlockSize = 3

	hasFlags     = 1 << 0 // transmission flags
	readOnly     = 1 << 1
	sendDF       = 1 << 7 // the server can send the data of a read in one piece; it always does
	canMultiConn = 1 << 8
)

const (
	// preferredBlock is the size of the blocks that disks are made of.
	preferredBlock = 64 << 10
	// maxBlock is the largest request that clients send without negotiation of the block size.
	maxBlock = 32 << 20
	// maxOption is enough for a name with the highest length that the protocol allows, 4 KiB.
	maxOption = 8 << 10
)

// errClientEnded is returned if the client ends the negotiation, for example after it has listed the exports.
var errClientEnded = errors.New("the client has ended the negotiation")

// allocation is the metadata context that tells clients the holes, and allocationID its number in replies.
const (
	allocation   = "base:allocation"
	allocationID = 1
)

// features are the optional parts of the protocol that a client has selected.
type features struct {
	structured bool // replies
	allocation bool
}

func (f features) exportFlags() uint16 {
	if f.structured {
		return exportFlags | sendDF
	}
	return exportFlags
}

// negotiate answers the options of a client until it selects the export.
func (e Export) negotiate(conn io.ReadWriter) (selected features, err error) {
	err = e.answerOptions(conn, &selected)
	return selected, err
}

func (e Export) answerOptions(conn io.ReadWriter, selected *features) error {
	if err := send(conn, uint64(serverMagic), uint64(optionMagic), uint16(fixedNewstyle|noZeroes)); err != nil {
		return err
	}
	var flags uint32
	if err := binary.Read(conn, binary.BigEndian, &flags); err != nil {
		return err
	}
	if flags&^(fixedNewstyle|noZeroes) != 0 {
		return fmt.Errorf("unknown flags %#x", flags)
	}
	for {
		var head struct {
			Magic          uint64
			Option, Length uint32
		}
		if err := binary.Read(conn, binary.BigEndian, &head); err != nil {
			return err
		}
		if head.Magic != optionMagic || head.Length > maxOption {
			return errors.New("invalid option")
		}
		data := make([]byte, head.Length)
		if _, err := io.ReadFull(conn, data); err != nil {
			return err
		}
		reply := func(kind uint32, parts ...any) error { return sendOptionReply(conn, head.Option, kind, parts...) }
		var err error
		switch head.Option {
		case optExportName: // this option has no error reply
			if !e.hasName(string(data)) {
				return fmt.Errorf("unknown export %q", data)
			}
			rest := make([]byte, 124)
			if flags&noZeroes != 0 {
				rest = nil
			}
			return send(conn, uint64(e.Disk.Size()), selected.exportFlags(), rest)
		case optAbort:
			return errors.Join(reply(repAck), errClientEnded)
		case optList:
			if len(data) > 0 {
				err = reply(repErrInvalid)
				break
			}
			err = errors.Join(reply(repServer, uint32(len(e.Name)), []byte(e.Name)), reply(repAck))
		case optInfo, optGo:
			name, ok := parseInfoRequest(data)
			if !ok {
				err = reply(repErrInvalid)
				break
			}
			if !e.hasName(name) {
				err = reply(repErrUnknown)
				break
			}
			err = errors.Join(
				reply(repInfo, uint16(infoExport), uint64(e.Disk.Size()), selected.exportFlags()),
				reply(repInfo, uint16(infoBlockSize), uint32(1), uint32(preferredBlock), uint32(maxBlock)),
				reply(repAck))
			if err == nil && head.Option == optGo {
				return nil
			}
		case optStructured:
			if len(data) > 0 {
				err = reply(repErrInvalid)
				break
			}
			selected.structured = true
			err = reply(repAck)
		case optListMeta, optSetMeta:
			name, found, ok := parseMetaRequest(data, head.Option == optListMeta)
			if !ok || !selected.structured {
				err = reply(repErrInvalid)
				break
			}
			if !e.hasName(name) {
				err = reply(repErrUnknown)
				break
			}
			if head.Option == optSetMeta {
				selected.allocation = found
			}
			if found {
				err = reply(repMeta, uint32(allocationID), []byte(allocation))
			}
			err = errors.Join(err, reply(repAck))
		default:
			err = reply(repErrUnsup)
		}
		if err != nil {
			return err
		}
	}
}

const exportFlags = hasFlags | readOnly | canMultiConn

// hasName accepts "" from clients that know no name.
func (e Export) hasName(name string) bool { return name == "" || name == e.Name }

// parseInfoRequest returns the export name in the data of optInfo and optGo. The number of wanted details follows, and 2
// bytes for each. All clients get the same details.
func parseInfoRequest(data []byte) (name string, ok bool) {
	if len(data) < 6 {
		return "", false
	}
	n := uint64(binary.BigEndian.Uint32(data))
	if uint64(len(data)) < 6+n {
		return "", false
	}
	details := uint64(binary.BigEndian.Uint16(data[4+n:]))
	return string(data[4 : 4+n]), uint64(len(data)) == 6+n+2*details
}

// parseMetaRequest returns the export name in the data of optListMeta and optSetMeta, and whether a query finds the context
// allocation. A list without queries, or with the name of a namespace, finds all contexts.
func parseMetaRequest(data []byte, isList bool) (name string, found, ok bool) {
	next := func() (text string, ok bool) {
		if len(data) < 4 || uint64(len(data)) < 4+uint64(binary.BigEndian.Uint32(data)) {
			return "", false
		}
		n := 4 + int(binary.BigEndian.Uint32(data))
		text, data = string(data[4:n]), data[n:]
		return text, true
	}
	if name, ok = next(); !ok || len(data) < 4 {
		return "", false, false
	}
	queries := binary.BigEndian.Uint32(data)
	data = data[4:]
	found = isList && queries == 0
	for range queries {
		q, ok := next()
		if !ok {
			return "", false, false
		}
		found = found || q == allocation || isList && q == "base:"
	}
	return name, found, len(data) == 0
}

func sendOptionReply(w io.Writer, option, kind uint32, parts ...any) error {
	size := 0
	for _, p := range parts {
		size += binary.Size(p)
	}
	return send(w, append([]any{uint64(replyMagic), option, kind, uint32(size)}, parts...)...)
}

// send writes integers and bytes with a single call.
func send(w io.Writer, parts ...any) error {
	var b bytes.Buffer
	for _, p := range parts {
		if err := binary.Write(&b, binary.BigEndian, p); err != nil {
			return err
		}
	}
	_, err := w.Write(b.Bytes())
	return err
}
