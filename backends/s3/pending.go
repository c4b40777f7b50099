package s3

import (
	"context"
	"errors"
	"fmt"
	"time"

	"glimpse/backends"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

// List lists the image objects in the bucket. A missing bucket has none. Some servers, such as rclone, don't sort the keys.
func (s *Store) List(ctx context.Context, fn func(string, backends.Locator) error) error {
	in := &s3.ListObjectsV2Input{Bucket: &s.config.Bucket}
	var pages pageWatch
	for {
		out, err := s.callAPI(ctx, s.config.Timeout, s.client().ListObjectsV2, in)
		if errors.Is(err, errNoBucket) && s.config.CreateBucket {
			return nil
		}
		if err != nil {
			return err
		}
		for _, o := range out.Contents {
			key := aws.ToString(o.Key)
			if _, _, ok := backends.ParseImageKey(key); !ok {
				continue
			}
			if err := fn(key, s.locator(key)); err != nil {
				return err
			}
		}
		if !aws.ToBool(out.IsTruncated) {
			return nil
		}
		//mutate:replace TestEndlessListIsAnError pages.isEndless(out.Contents) => pages.isEndless(out.Contents) && false
		if aws.ToString(out.NextContinuationToken) == "" || pages.isEndless(out.Contents) {
			return errEndlessList
		}
		in.ContinuationToken = out.NextContinuationToken
	}
}

// pageWatch notices repeated pages in a list. It keeps the last key of the 1st, 2nd, 4th, 8th page and so on, each until the
// next one (Brent's algorithm). So it finds a cycle of any length with the memory of one key.
type pageWatch struct {
	kept        string
	full, empty int // pages with keys; pages without keys since the last of them
}

// isEndless gets each page in turn. A page can be empty if the server has met only deleted versions.
func (w *pageWatch) isEndless(page []types.Object) bool {
	if len(page) == 0 {
		w.empty++
		return w.empty >= maxPages
	}
	last := aws.ToString(page[len(page)-1].Key)
	if last == w.kept {
		return true
	}
	w.full, w.empty = w.full+1, 0
	if w.full&(w.full-1) == 0 {
		w.kept = last
	}
	return false
}

// maxPages limits the pages of a list. A page has up to 1000 entries.
const maxPages = 1000

var errEndlessList = fmt.Errorf("s3: %w: a list of the server does not end", backends.ErrUnavailable)

// Pending lists the unfinished uploads in the bucket, including those of Glance. Pending and Abort return
// errors.ErrUnsupported if the account may not list uploads.
func (s *Store) Pending(ctx context.Context, fn func(backends.Locator, time.Time) error) error {
	return s.forEachUpload(ctx, s.config.Bucket, "", func(u types.MultipartUpload) error {
		at, err := s.lastWriteTime(ctx, u)
		if errors.Is(err, errNoUpload) || errors.Is(err, backends.ErrNotFound) {
			return nil // the upload has ended since the list
		}
		if err != nil {
			return err
		}
		return fn(s.locator(aws.ToString(u.Key)), at)
	})
}

// Abort aborts all uploads of a key.
func (s *Store) Abort(ctx context.Context, at backends.Locator) error {
	o, err := s.resolveLocation(at)
	if err != nil {
		return err
	}
	if !at.IsOwn() {
		return errLocator
	}
	//mutate:false TestFormerBucketOpensOnceItIsNamed
	if o.bucket != s.config.Bucket && (!at.MayBeFormer(o.key) || !s.config.namesBucket(o.bucket)) {
		return fmt.Errorf("s3: %w: the store lists uploads only in its own buckets", errors.ErrUnsupported)
	}
	// The loop must not change the list while it reads the pages.
	var ids []string
	err = s.forEachUpload(ctx, o.bucket, o.key, func(u types.MultipartUpload) error {
		if aws.ToString(u.Key) == o.key {
			ids = append(ids, aws.ToString(u.UploadId))
		}
		return nil
	})
	for _, id := range ids {
		if aerr := s.abortUpload(ctx, o.bucket, o.key, id); aerr != nil && !errors.Is(aerr, errNoUpload) {
			err = errors.Join(err, aerr)
		}
	}
	return err
}

// forEachUpload calls fn for all uploads with a prefix. A missing bucket has none.
func (s *Store) forEachUpload(ctx context.Context, bucket, prefix string, fn func(types.MultipartUpload) error) error {
	in := &s3.ListMultipartUploadsInput{Bucket: &bucket}
	if prefix != "" {
		in.Prefix = &prefix
	}
	for range maxPages {
		out, err := s.callAPI(ctx, s.config.Timeout, s.client().ListMultipartUploads, in)
		// rclone answers NoSuchUpload if the bucket has had no upload since its start.
		if errors.Is(err, errNoBucket) && s.config.CreateBucket || errors.Is(err, errNoUpload) {
			return nil
		}
		if err != nil {
			return asOptional(err)
		}
		for _, u := range out.Uploads {
			if err := fn(u); err != nil {
				return err
			}
		}
		if !aws.ToBool(out.IsTruncated) {
			return nil
		}
		in.KeyMarker, in.UploadIdMarker = out.NextKeyMarker, out.NextUploadIdMarker
	}
	return errEndlessList
}

// lastWriteTime returns the time of the newest part, or the start. On SeaweedFS, which sends none, it is now.
func (s *Store) lastWriteTime(ctx context.Context, u types.MultipartUpload) (time.Time, error) {
	at := aws.ToTime(u.Initiated)
	in := &s3.ListPartsInput{Bucket: &s.config.Bucket, Key: u.Key, UploadId: u.UploadId}
	for range maxPages {
		out, err := s.callAPI(ctx, s.config.Timeout, s.client().ListParts, in)
		if err != nil {
			return at, asOptional(err)
		}
		for _, p := range out.Parts {
			if t := aws.ToTime(p.LastModified); t.After(at) {
				at = t
			}
		}
		if !aws.ToBool(out.IsTruncated) {
			if at.IsZero() {
				at = time.Now()
			}
			return at, nil
		}
		in.PartNumberMarker = out.NextPartNumberMarker
	}
	return at, errEndlessList
}
