package s3

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"time"

	"glimpse/backends"
	"glimpse/backends/httpread"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// maxResponse limits all responses except objects. A page of a list has at most 1000 entries.
const maxResponse = 4 << 20

// newClient reads no options from the environment. The callers of a Store and the Writer have their own retries.
func (s *Store) newClient(access, secret string) *s3.Client {
	o := s3.Options{
		BaseEndpoint: &s.config.Endpoint, Region: s.config.Region, UsePathStyle: !s.virtual,
		Credentials: credentials.NewStaticCredentialsProvider(access, secret, ""),
		Retryer:     aws.NopRetryer{}, RetryMaxAttempts: 1,
		RequestChecksumCalculation:                aws.RequestChecksumCalculationWhenRequired,
		ResponseChecksumValidation:                aws.ResponseChecksumValidationWhenRequired,
		DisableLogOutputChecksumValidationSkipped: true,
		HTTPClient: &http.Client{
			Transport:     regionTransport{limitedTransport{backends.MeasureParts(s.uploads)}, s.config.Region},
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		},
	}
	if s.amazon {
		o.RequestChecksumCalculation = aws.RequestChecksumCalculationWhenSupported
		o.ResponseChecksumValidation = aws.ResponseChecksumValidationWhenSupported
	}
	return s3.New(o, func(o *s3.Options) { o.HTTPSignerV4 = proxySafeSigner{o.HTTPSignerV4} })
}

// proxySafeSigner does not sign the headers that only this SDK signs. Front ends change or remove them before the
// server checks the signature: Google Cloud Storage extends Accept-Encoding, for example.
type proxySafeSigner struct{ s3.HTTPSignerV4 }

func (s proxySafeSigner) SignHTTP(ctx context.Context, login aws.Credentials, r *http.Request,
	payloadHash, service, region string, at time.Time, options ...func(*v4.SignerOptions),
) error {
	for _, name := range []string{"Accept-Encoding", "Amz-Sdk-Invocation-Id", "Amz-Sdk-Request"} {
		if value := r.Header.Get(name); value != "" {
			r.Header.Del(name)
			defer r.Header.Set(name, value)
		}
	}
	return s.HTTPSignerV4.SignHTTP(ctx, login, r, payloadHash, service, region, at, options...)
}

// withUnsignedPayload excludes the bytes of a part from the signature. TLS protects them, or else a checksum, which
// costs a hundredth of the CPU time on both sides.
func withUnsignedPayload(o *s3.Options) {
	o.APIOptions = append(o.APIOptions, v4.SwapComputePayloadSHA256ForUnsignedPayloadMiddleware)
}

type objectBodyKey struct{}

// withObjectBody marks a request for an object. Its response has no size limit.
func withObjectBody(ctx context.Context) context.Context {
	return context.WithValue(ctx, objectBodyKey{}, true)
}

// limitedTransport limits the size of responses that the SDK reads.
type limitedTransport struct{ http.RoundTripper }

func (b limitedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := b.RoundTripper.RoundTrip(r)
	if err == nil && (r.Context().Value(objectBodyKey{}) == nil || resp.StatusCode >= http.StatusMultipleChoices) {
		resp.Body = http.MaxBytesReader(nil, resp.Body, maxResponse)
	}
	return resp, err
}

// callAPI makes one request with a timeout.
func (s *Store) callAPI[I, O any](ctx context.Context, limit time.Duration, op func(context.Context, I, ...func(*s3.Options)) (O, error), in I, opts ...func(*s3.Options)) (O, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, limit, httpread.ErrStalled)
	defer cancel()
	out, err := op(ctx, in, opts...)
	return out, translateError(ctx, err)
}

// retry repeats a request of an upload while the server is unavailable, but not for a missing bucket.
func (s *Store) retry(ctx context.Context, request func() error) error {
	return s.retryCall(ctx, backends.Call{}, request)
}

func (s *Store) retryCall(ctx context.Context, c backends.Call, request func() error) error {
	var missing error
	r := backends.Retries{Max: s.config.Retries, Within: time.Hour, MaxWait: time.Minute, Patience: s.config.Timeout}
	_, err := r.Call(ctx, func() (struct{}, error) {
		return struct{}{}, s.fallback.Do(ctx, c, func() error {
			err := request()
			if errors.Is(err, errNoBucket) {
				missing, err = err, nil
			}
			return err
		})
	})
	return cmp.Or(err, missing)
}
