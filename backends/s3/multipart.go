package s3

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"glimpse/backends"
	"glimpse/backends/httpread"
	"glimpse/registry/base/pause"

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

	announcesCRC32 bool
}

// createUpload ignores the cancellation of ctx: without the response, nobody would know the upload to abort.
func (s *Store) createUpload(ctx context.Context, key string) (*upload, error) {
	u := &upload{s: s, key: key, writerID: rand.Text()}
	in := &s3.CreateMultipartUploadInput{Bucket: &s.config.Bucket, Key: &key, Metadata: map[string]string{writerIDKey: u.writerID}}
	if s.amazon || s.protections.wantsCRC32() {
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
		if !s.amazon && in.ChecksumAlgorithm != "" && isRefused(err) {
			in.ChecksumAlgorithm = ""
			if err = createOnce(); err == nil {
				s.protections.omitCRC32()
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
	u.announcesCRC32 = in.ChecksumAlgorithm != ""
	return u, err
}

func (s *Store) createBucket(ctx context.Context) error {
	in := &s3.CreateBucketInput{Bucket: &s.config.Bucket}
	// Only Amazon requires the region here, except for its default region.
	if s.amazon && s.config.Region != "us-east-1" {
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
	return u.s.retryCall(ctx, c, func() error {
		out, err := u.sendProtected(ctx, *p.PartNumber, bufs)
		if err == nil {
			p.ETag, p.ChecksumCRC32 = out.ETag, out.ChecksumCRC32
		}
		return err
	})
}

// sendPartOnce has no time limit while the server continues to read.
func (u *upload) sendPartOnce(
	ctx context.Context, number int32, bufs [][]byte, form protection,
) (*s3.UploadPartOutput, error) {
	in := &s3.UploadPartInput{Bucket: &u.s.config.Bucket, Key: &u.key, UploadId: &u.id, PartNumber: &number}
	form.addChecksums(in, bufs)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silent := time.AfterFunc(u.s.config.Timeout, func() { cancel(httpread.ErrStalled) })
	defer silent.Stop()
	b := backends.NewPartBody(bufs, func() { silent.Reset(u.s.config.Timeout) })
	defer b.Detach()
	in.Body, in.ContentLength = b.NewReader(), new(b.Size())
	var options []func(*s3.Options)
	if !form.signed {
		options = append(options, withUnsignedPayload)
	}
	out, err := u.s.client().UploadPart(ctx, in, options...)
	if err != nil {
		return nil, translateError(ctx, err)
	}
	if aws.ToString(out.ETag) == "" {
		return nil, fmt.Errorf("s3: %w: the response contains no ETag of the part", backends.ErrUnavailable)
	}
	return out, u.s.checkConfirmation(form, in, out)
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
		err := u.requestCompletion(ctx)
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

// requestCompletion omits the checksums of the parts for a server that refuses them only in this request.
func (u *upload) requestCompletion(ctx context.Context) error {
	parts := u.completedParts()
	in := &s3.CompleteMultipartUploadInput{
		Bucket: &u.s.config.Bucket, Key: &u.key, UploadId: &u.id, IfNoneMatch: u.s.noReplaceCondition(),
		MultipartUpload: &types.CompletedMultipartUpload{Parts: parts},
	}
	_, err := u.s.callAPI(ctx, completeTimeout, u.s.client().CompleteMultipartUpload, in)
	isUnknown := errors.As(err, new(otherStatusError)) || errors.Is(err, errNotImplemented)
	if !isUnknown || u.s.amazon || parts[0].ChecksumCRC32 == nil {
		return err
	}
	for i := range parts {
		parts[i].ChecksumCRC32 = nil
	}
	if _, again := u.s.callAPI(ctx, completeTimeout, u.s.client().CompleteMultipartUpload, in); again == nil {
		return nil
	}
	return err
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
		in := u.s.emptyObject(u.s.ownObject(u.key))
		in.IfNoneMatch, in.Metadata = u.s.noReplaceCondition(), map[string]string{writerIDKey: u.writerID}
		_, err := u.s.callAPI(ctx, u.s.config.Timeout, u.s.client().PutObject, in)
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
