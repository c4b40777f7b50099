package s3

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"time"

	"glimpse/backends"
	"glimpse/backends/httpread"
	"glimpse/registry/pause"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

const (
	// completeTimeout is the time that a server may need to combine the parts.
	completeTimeout = 5 * time.Minute
	// abortTimeout limits the removal of a cancelled upload.
	abortTimeout = time.Minute
	abortTries   = 10
)

// writerIDKey is the metadata key with the id of the Writer that created the object.
const writerIDKey = "glimpse-upload"

// upload is a multipart upload.
type upload struct {
	s        *Store
	key      string
	id       string
	writerID string
	parts    []*types.CompletedPart // each is complete when its transfer has ended
}

// createUpload ignores the cancellation of ctx: without the response, nobody would know the upload to abort.
func (s *Store) createUpload(ctx context.Context, key string) (*upload, error) {
	u := &upload{s: s, key: key, writerID: rand.Text()}
	in := &s3.CreateMultipartUploadInput{Bucket: &s.config.Bucket, Key: &key, Metadata: map[string]string{writerIDKey: u.writerID}}
	if s.checksums || !s.https && !s.omitsChecksums.Load() {
		in.ChecksumAlgorithm = types.ChecksumAlgorithmCrc32
	}
	createOnce := func() error {
		out, err := s.callAPI(context.WithoutCancel(ctx), s.config.Timeout, s.client().CreateMultipartUpload, in)
		if err == nil {
			u.id = aws.ToString(out.UploadId)
		}
		if err == nil && u.id == "" {
			err = errors.New("s3: the response contains no upload id")
		}
		return err
	}
	create := func() error {
		err := createOnce()
		//mutate:false TestChecksumsAreOmittedForServersThatRefuseThem
		if !s.checksums && in.ChecksumAlgorithm != "" && isRefused(err) {
			in.ChecksumAlgorithm = ""
			if err = createOnce(); err == nil {
				s.omitChecksums()
			}
		}
		return err
	}
	err := s.retry(ctx, create)
	if errors.Is(err, errNoBucket) && s.config.CreateBucket {
		if err = s.createBucket(ctx); err == nil {
			err = s.retry(ctx, create)
		}
	}
	return u, err
}

func (s *Store) createBucket(ctx context.Context) error {
	in := &s3.CreateBucketInput{Bucket: &s.config.Bucket}
	// Only Amazon requires the region here, except for its default region.
	if s.checksums && s.config.Region != "us-east-1" {
		in.CreateBucketConfiguration = &types.CreateBucketConfiguration{LocationConstraint: types.BucketLocationConstraint(s.config.Region)}
	}
	return s.retry(ctx, func() error {
		_, err := s.callAPI(ctx, s.config.Timeout, func(ctx context.Context, in *s3.CreateBucketInput, o ...func(*s3.Options)) (*s3.CreateBucketOutput, error) {
			out, err := s.client().CreateBucket(ctx, in, o...)
			if _, ok := errors.AsType[*types.BucketAlreadyOwnedByYou](err); ok {
				err = nil
			}
			return out, err
		}, in)
		return err
	})
}

// addPart returns the next part.
func (u *upload) addPart() *types.CompletedPart {
	p := &types.CompletedPart{PartNumber: aws.Int32(int32(len(u.parts) + 1))} // at most backends.MaxParts
	u.parts = append(u.parts, p)
	return p
}

// completedParts returns the parts after all transfers have ended.
func (u *upload) completedParts() []types.CompletedPart {
	list := make([]types.CompletedPart, len(u.parts))
	for i, p := range u.parts {
		list[i] = *p
	}
	return list
}

// sendPart sends a part, with retries.
func (u *upload) sendPart(ctx context.Context, c backends.Call, p *types.CompletedPart, bufs [][]byte) error {
	sum := u.s.partChecksum(bufs)
	return u.s.retryCall(ctx, c, func() error {
		signed := u.s.signsParts.Load()
		out, err := u.sendPartOnce(ctx, *p.PartNumber, bufs, sum, signed)
		if sum != nil && !signed && ctx.Err() == nil && !isChecked(out, err, sum) {
			u.s.signsParts.Store(true)
			out, err = u.sendPartOnce(ctx, *p.PartNumber, bufs, sum, true)
		}
		//mutate:false TestChecksumsAreOmittedForServersThatRefuseThem
		if sum != nil && ctx.Err() == nil && isRefused(err) {
			if out, err = u.sendPartOnce(ctx, *p.PartNumber, bufs, nil, true); err == nil {
				u.s.omitChecksums()
			}
		}
		if err == nil {
			p.ETag, p.ChecksumCRC32 = out.ETag, out.ChecksumCRC32
		}
		return err
	})
}

// omitChecksums is called when the server has refused a checksum. From then on, the signature protects all parts.
func (s *Store) omitChecksums() {
	s.signsParts.Store(true) // first, so that each part has a checksum or a signature
	s.omitsChecksums.Store(true)
}

// partChecksum returns the CRC32 of a part, or nil if TLS, the signature or the SDK protects it.
func (s *Store) partChecksum(bufs [][]byte) *string {
	if s.https || s.checksums || s.omitsChecksums.Load() {
		return nil
	}
	sum := uint32(0)
	for _, b := range bufs {
		sum = crc32.Update(sum, crc32.IEEETable, b)
	}
	return aws.String(base64.StdEncoding.EncodeToString(binary.BigEndian.AppendUint32(nil, sum)))
}

// isChecked returns false if a server has not compared the checksum, or refuses parts without a signature.
func isChecked(out *s3.UploadPartOutput, err error, sum *string) bool {
	if err != nil {
		return !isRefused(err)
	}
	//mutate:true TestPartsAreSignedForServersWithoutChecksums
	return aws.ToString(out.ChecksumCRC32) == *sum
}

// isRefused reports whether the request may succeed without a checksum, or with a signature of the bytes.
func isRefused(err error) bool {
	if err == nil || errors.Is(err, errNotImplemented) {
		return err != nil
	}
	return !errors.Is(err, backends.ErrUnavailable) && !errors.Is(err, backends.ErrFull) && !errors.Is(err, errNoUpload)
}

// sendPartOnce has no time limit while the server continues to read.
func (u *upload) sendPartOnce(ctx context.Context, number int32, bufs [][]byte, sum *string, signed bool) (*s3.UploadPartOutput, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silent := time.AfterFunc(u.s.config.Timeout, func() { cancel(httpread.ErrStalled) })
	defer silent.Stop()
	b := backends.NewPartBody(bufs, func() { silent.Reset(u.s.config.Timeout) })
	defer b.Detach()
	in := &s3.UploadPartInput{Bucket: &u.s.config.Bucket, Key: &u.key, UploadId: &u.id, PartNumber: &number, Body: b.NewReader(), ContentLength: aws.Int64(b.Size()), ChecksumCRC32: sum}
	var options []func(*s3.Options)
	if !signed && !u.s.checksums {
		options = append(options, withUnsignedPayload)
	}
	out, err := u.s.client().UploadPart(ctx, in, options...)
	if err == nil && aws.ToString(out.ETag) == "" {
		return nil, fmt.Errorf("s3: %w: the response contains no ETag of the part", backends.ErrUnavailable)
	}
	return out, translateError(ctx, err)
}

// noReplaceCondition returns the value of If-None-Match that protects an existing object.
func (s *Store) noReplaceCondition() *string {
	if s.noReplace {
		return aws.String("*")
	}
	return nil
}

// complete combines the parts. If the response is lost, the object's metadata says whether this upload created it.
func (u *upload) complete(ctx context.Context) error {
	return u.s.retry(ctx, func() error {
		if !u.s.noReplace {
			if taken, err := u.findObject(ctx); taken || err != nil {
				return err
			}
		}
		_, err := u.s.callAPI(ctx, completeTimeout, u.s.client().CompleteMultipartUpload, &s3.CompleteMultipartUploadInput{
			Bucket: &u.s.config.Bucket, Key: &u.key, UploadId: &u.id, IfNoneMatch: u.s.noReplaceCondition(),
			MultipartUpload: &types.CompletedMultipartUpload{Parts: u.completedParts()},
		})
		if err == nil {
			return nil
		}
		if taken, terr := u.findObject(ctx); taken {
			return terr
		}
		if errors.Is(err, errPrecondition) { // another object existed, but it is gone now
			err = fmt.Errorf("s3: %w", backends.ErrExists)
		}
		return err
	})
}

// findObject reports whether the key has an object, or returns ErrExists for that of another writer.
func (u *upload) findObject(ctx context.Context) (bool, error) {
	head, err := u.s.headObject(ctx, u.s.ownObject(u.key))
	switch {
	case errors.Is(err, backends.ErrNotFound):
		return false, nil
	case err != nil:
		return false, err
	case head.Metadata[writerIDKey] == u.writerID:
		return true, nil
	}
	return true, fmt.Errorf("s3: %w", backends.ErrExists)
}

// createEmptyObject needs no parts, which some servers refuse. It first aborts the multipart upload. This fails if
// another node has done so.
func (u *upload) createEmptyObject(ctx context.Context) error {
	if err := u.s.abortUpload(ctx, u.s.config.Bucket, u.key, u.id); err != nil {
		return err
	}
	return u.s.retry(ctx, func() error {
		if !u.s.noReplace {
			if taken, err := u.findObject(ctx); taken || err != nil {
				return err
			}
		}
		_, err := u.s.callAPI(ctx, u.s.config.Timeout, u.s.client().PutObject, &s3.PutObjectInput{
			Bucket: &u.s.config.Bucket, Key: &u.key, IfNoneMatch: u.s.noReplaceCondition(), Metadata: map[string]string{writerIDKey: u.writerID},
		})
		if errors.Is(err, errPrecondition) {
			if taken, terr := u.findObject(ctx); taken {
				return terr
			}
			return fmt.Errorf("s3: %w", backends.ErrExists)
		}
		return err
	})
}

// ownObject returns the object of a key in the store's bucket.
func (s *Store) ownObject(key string) objectRef {
	return objectRef{bucket: s.config.Bucket, key: key, client: s.client()}
}

// abortUpload returns errNoUpload for an unknown upload. It repeats its request until the server has forgotten the
// upload, because a part in transfer can restore it on some servers.
func (s *Store) abortUpload(ctx context.Context, bucket, key, id string) error {
	abort := func() error { return s.requestAbort(ctx, bucket, key, id) }
	err := s.retry(ctx, abort)
	if err != nil {
		return err
	}
	for range abortTries {
		var left bool
		err := s.retry(ctx, func() (err error) {
			left, err = s.uploadExists(ctx, bucket, key, id)
			return err
		})
		//mutate:false TestRightsOfGlanceAreEnough
		if errors.Is(err, errors.ErrUnsupported) { // nothing can confirm the abort
			return nil
		}
		//mutate:true TestAbortIsRepeatedUntilUploadIsGone
		if err != nil || !left {
			return err
		}
		if err := s.retry(ctx, abort); err != nil && !errors.Is(err, errNoUpload) {
			return err
		}
		if err := pause.For(ctx, 200*time.Millisecond); err != nil {
			return err
		}
	}
	return fmt.Errorf("s3: %w: an upload still exists after its abort", backends.ErrUnavailable)
}

func (s *Store) requestAbort(ctx context.Context, bucket, key, id string) error {
	in := &s3.AbortMultipartUploadInput{Bucket: &bucket, Key: &key, UploadId: &id}
	_, err := s.callAPI(ctx, s.config.Timeout, s.client().AbortMultipartUpload, in)
	if errors.Is(err, backends.ErrNotFound) {
		err = errNoUpload
	}
	return err
}

// uploadExists reports whether the server has parts. After an abort, SeaweedFS answers with an empty list.
func (s *Store) uploadExists(ctx context.Context, bucket, key, id string) (bool, error) {
	in := &s3.ListPartsInput{Bucket: &bucket, Key: &key, UploadId: &id, MaxParts: aws.Int32(1)}
	out, err := s.callAPI(ctx, s.config.Timeout, s.client().ListParts, in)
	if errors.Is(err, errNoUpload) || errors.Is(err, backends.ErrNotFound) {
		return false, nil
	}
	return err != nil || len(out.Parts) > 0, asOptional(err)
}
