package s3

import (
	"context"
	"slices"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

// DescribeVersions implements backends.VersionKeeper. Accounts that were set up for Glance may not read the settings
// of the bucket. The answer to the last deletion then shows the versions.
func (s *Store) DescribeVersions(ctx context.Context) string {
	bucket, limit := &s.config.Bucket, s.config.Timeout
	if !s.marksDeletions.Load() {
		out, err := s.callAPI(ctx, limit, s.client().GetBucketVersioning, &s3.GetBucketVersioningInput{Bucket: bucket})
		if err != nil || !slices.Contains(out.Status.Values(), out.Status) { // a suspended bucket keeps older versions
			return ""
		}
	}
	const text = "the bucket keeps versions, so the data of deleted images stays in it and takes space. " +
		"Give the bucket the lifecycle rule NoncurrentVersionExpiration for all objects, " +
		"or use a bucket without versions"
	in := &s3.GetBucketLifecycleConfigurationInput{Bucket: bucket}
	out, err := s.callAPI(ctx, limit, s.client().GetBucketLifecycleConfiguration, in)
	switch {
	case err == nil && slices.ContainsFunc(out.Rules, expiresAllVersions):
		return ""
	case isDenied(err):
		return text + ". To see such a rule, the account needs the right s3:GetLifecycleConfiguration"
	}
	return text
}

// expiresAllVersions reports whether a rule removes the only version of each deleted object.
func expiresAllVersions(r types.LifecycleRule) bool {
	expiry := r.NoncurrentVersionExpiration
	if r.Status != types.ExpirationStatusEnabled || expiry == nil || aws.ToInt32(expiry.NewerNoncurrentVersions) > 0 {
		return false
	}
	if f := r.Filter; f != nil {
		return aws.ToString(f.Prefix) == "" && f.Tag == nil && f.And == nil && f.ObjectSizeLessThan == nil &&
			aws.ToInt64(f.ObjectSizeGreaterThan) == 0
	}
	return aws.ToString(r.Prefix) == "" //nolint:staticcheck // older rules have no filter
}
