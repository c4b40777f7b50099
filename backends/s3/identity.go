package s3

import (
	"context"
	"errors"
	"strconv"
	"strings"

	"glimpse/backends"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// Identify implements backends.Identifier. Only some servers promise to show a new object at once.
func (s *Store) Identify(ctx context.Context, at backends.Locator) (backends.Identity, []backends.Container, error) {
	o, err := s.resolveLocation(at)
	if err != nil {
		return backends.Identity{}, nil, err
	}
	head, err := s.headObject(ctx, o)
	if errors.Is(err, backends.ErrNotFound) {
		err = s.checkBucket(ctx, o, err)
	}
	if err != nil {
		return backends.Identity{}, nil, err
	}
	written := strconv.FormatInt(aws.ToTime(head.LastModified).Unix(), 10)
	id := backends.Identity{
		Place: s.host + "/" + o.bucket, Lags: true, Version: written + strings.Trim(aws.ToString(head.ETag), `"`),
	}
	return id, []backends.Container{func(ctx context.Context, step backends.TestStep, name string) error {
		return s.retry(ctx, func() error { return s.runTestStep(ctx, step, objectRef{o.bucket, name, o.client}) })
	}}, nil
}

func (s *Store) runTestStep(ctx context.Context, step backends.TestStep, o objectRef) (err error) {
	switch limit := s.config.Timeout; step {
	case backends.WriteTest:
		_, err = s.callAPI(ctx, limit, o.client.PutObject, s.emptyObject(o))
	case backends.RemoveTest:
		_, err = s.callAPI(ctx, limit, o.client.DeleteObject, &s3.DeleteObjectInput{Bucket: &o.bucket, Key: &o.key})
	default:
		_, err = s.statObject(ctx, o)
	}
	return err
}
