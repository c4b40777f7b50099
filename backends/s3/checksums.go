package s3

import (
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"hash"
	"hash/crc32"
	"slices"
	"sync/atomic"

	"glimpse/backends"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// protection says how a request protects the bytes of a part against damage.
type protection struct {
	crc32  bool // needs an upload that has announced this checksum
	md5    bool
	signed bool // the signature contains the SHA-256 of the bytes
}

// protections has the forms of a part that a server may accept, the cheapest first. A bucket with Object Lock refuses
// parts without a checksum. Older servers ignore or refuse a CRC32, but all servers know MD5.
type protections struct {
	forms   []protection
	refused []atomic.Bool // for each form: the server has ignored it, or refused it and accepted another one
}

func newProtections(amazon, https bool) protections {
	forms := []protection{{crc32: true}, {crc32: true, signed: true}, {signed: true}, {md5: true, signed: true}}
	if amazon {
		forms = []protection{{signed: true}} // the SDK adds a CRC32, and signs the bytes only without TLS
	} else if https {
		forms = []protection{{}, {crc32: true}, {md5: true}}
	}
	return protections{forms, make([]atomic.Bool, len(forms))}
}

// order returns the indexes of the forms that an upload can use. Refused forms come last: servers can change.
func (p protections) order(announcesCRC32 bool) []int {
	var open, refused []int
	for i, form := range p.forms {
		switch {
		case form.crc32 && !announcesCRC32:
		case p.refused[i].Load():
			refused = append(refused, i)
		default:
			open = append(open, i)
		}
	}
	return slices.Concat(open, refused)
}

// wantsCRC32 reports whether a new upload should announce this checksum.
func (p protections) wantsCRC32() bool { return p.forms[p.order(true)[0]].crc32 }

// omitCRC32 is called when the server has refused the announcement.
func (p protections) omitCRC32() {
	for i, form := range p.forms {
		if form.crc32 {
			p.refused[i].Store(true)
		}
	}
}

// sendProtected tries the forms of a part until the server accepts one. Later parts begin with this form.
func (u *upload) sendProtected(ctx context.Context, number int32, bufs [][]byte) (out *s3.UploadPartOutput, err error) {
	p := u.s.protections
	order := p.order(u.announcesCRC32)
	for tried, i := range order {
		if out, err = u.sendPartOnce(ctx, number, bufs, p.forms[i]); err == nil {
			p.refused[i].Store(false)
			for _, before := range order[:tried] {
				p.refused[before].Store(true)
			}
		} else if errors.Is(err, errUnconfirmed) {
			p.refused[i].Store(true) // at once, or the parts that begin meanwhile would travel twice too
		}
		//mutate:true TestPartsGetChecksumThatServerWants
		if !isRefused(err) || ctx.Err() != nil {
			break
		}
	}
	return out, err
}

// isRefused reports whether the request may succeed with another protection.
func isRefused(err error) bool {
	if err == nil || errors.Is(err, errNotImplemented) {
		return err != nil
	}
	isOther := func(kind error) bool { return errors.Is(err, kind) }
	return !slices.ContainsFunc([]error{backends.ErrUnavailable, backends.ErrFull, errNoUpload, errKMS}, isOther)
}

// addChecksums adds those of the form to the request for a part.
func (form protection) addChecksums(in *s3.UploadPartInput, bufs [][]byte) {
	if form.crc32 {
		in.ChecksumCRC32 = checksum(crc32.NewIEEE(), bufs)
	}
	if form.md5 {
		in.ContentMD5 = checksum(md5.New(), bufs)
	}
}

var errUnconfirmed = errors.New("s3: the server has not confirmed the checksum of a part")

// checkConfirmation returns an error if only a CRC32 protects the part, and the server has not compared it.
func (s *Store) checkConfirmation(form protection, in *s3.UploadPartInput, out *s3.UploadPartOutput) error {
	//mutate:false TestPartsAreSignedForServersWithoutChecksums
	if !s.https && !form.signed && aws.ToString(out.ChecksumCRC32) != aws.ToString(in.ChecksumCRC32) {
		return errUnconfirmed
	}
	return nil
}

// emptyObject returns the request for an object without data. Object Lock needs a checksum for this object too.
func (s *Store) emptyObject(o objectRef) *s3.PutObjectInput {
	in := &s3.PutObjectInput{Bucket: &o.bucket, Key: &o.key}
	if !s.amazon {
		in.ContentMD5 = checksum(md5.New(), nil)
	}
	return in
}

func checksum(h hash.Hash, bufs [][]byte) *string {
	for _, b := range bufs {
		h.Write(b)
	}
	return new(base64.StdEncoding.EncodeToString(h.Sum(nil)))
}
