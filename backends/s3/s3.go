package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"glimpse/backends"
	"glimpse/backends/httpread"
	"glimpse/registry/base/dial"
	"glimpse/registry/base/secret"
	"glimpse/registry/base/settings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// Values of URLFormat and ConditionalWrites.
const (
	Auto    = "auto"
	Virtual = "virtual" // bucket.host/key
	Path    = "path"    // host/bucket/key
	On      = "on"
	Off     = "off"
)

// Config configures the store. The fields with tags are keys of the configuration.
type Config struct {
	Endpoint  string      `yaml:"endpoint" example:"https://s3.example.org"` // URL of the server, without the bucket
	Bucket    string      `yaml:"bucket" example:"images"`                   // the bucket for the images
	AccessKey secret.Text `yaml:"access_key" reload:"true"`                  // id of the account's access key
	SecretKey secret.Text `yaml:"secret_key" reload:"true"`                  // its secret
	Region    string      `yaml:"region"`                                    // region of the bucket; "": the region in the name of Amazon's host, otherwise us-east-1
	// buckets on the same server with older images. See docs/stores.md#stores-that-move
	FormerBuckets []string `yaml:"former_buckets" rare:"true"`
	// where a request names the bucket. virtual: in the host name; path: in the path; auto: virtual for Amazon, path
	// for other servers
	URLFormat string `yaml:"url_format" default:"auto" oneof:"auto|virtual|path|" rare:"true"`
	// on: uploads send If-None-Match, so that they never replace an object. The server must support this header, which
	// the gateway of Ceph 16 does not. auto: on only for Amazon
	ConditionalWrites string `yaml:"conditional_writes" default:"auto" oneof:"auto|on|off|" rare:"true"`
	// size of the parts of an upload, from 5MiB to 1GiB; rounded to a multiple of 4MiB.
	// Large images get larger parts, because S3 allows only 10,000
	PartSize     settings.Size `yaml:"part_size" default:"16MiB" rare:"true"`
	CAFile       string        `yaml:"cacert" is:"file"`          // PEM file with trusted CAs; "": those of the system
	CreateBucket bool          `yaml:"create_bucket" rare:"true"` // true: the first upload creates a missing bucket
	// true: new locations contain the access key and its secret, for a Glance before 2026.2 on the same database. See
	// docs/stores.md#credentials
	LocationCredentials bool `yaml:"location_credentials" rare:"true"`
	// HTTP proxy: a URL, or the word environment to use http_proxy, https_proxy and no_proxy; "": none
	Proxy httpread.Proxy `yaml:"proxy" rare:"true"`

	Timeout time.Duration `yaml:"-"` // limit for a response, and for a pause in a transfer; 0: 30 s
	Retries int           `yaml:"-"` // number of retries for each request of an upload
	Limited bool          `yaml:"-"` // an upload sends at most basicParts at the same time
}

const basicParts = 4

// Limits and default of the part size.
const (
	MinPart     = 5 << 20 // the minimum of S3
	MaxPart     = 1 << 30
	DefaultPart = 16 << 20
)

// Store uses one bucket.
type Store struct {
	config    Config
	host      string // as in locations
	https     bool
	virtual   bool
	noReplace bool
	amazon    bool // the SDK sends and compares checksums by itself
	// equalParts is set for Cloudflare R2. It refuses parts of different sizes, except for the last one.
	equalParts  bool
	window      *backends.PartWindow
	fallback    *backends.Fallback
	protections protections
	// marksDeletions is set if the last deletion has only hidden the object behind a marker.
	marksDeletions atomic.Bool
	keys           atomic.Pointer[keyPair]
	transport      *dial.Transport
	uploads        http.RoundTripper // uses transport
}

// keyPair contains the credentials of the store and a client that uses them.
type keyPair struct {
	access, secret string
	client         *s3.Client
}

var (
	_ backends.Store         = (*Store)(nil)
	_ backends.Lister        = (*Store)(nil)
	_ backends.Identifier    = (*Store)(nil)
	_ backends.PlaceNamer    = (*Store)(nil)
	_ backends.FallbackOwner = (*Store)(nil)
	_ backends.VersionKeeper = (*Store)(nil)
	_ keyUser                = (*Store)(nil)
)

// Open checks the configuration. It contacts no server.
func Open(c Config) (*Store, error) {
	u, err := url.Parse(c.Endpoint)
	switch {
	case err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || u.RawQuery != "" || u.Fragment != "":
		return nil, errors.New("s3: endpoint: it must be a URL such as https://s3.example.org")
	case !isBucketName(c.Bucket):
		return nil, errors.New("s3: bucket: it must be a valid bucket name")
	case slices.ContainsFunc(c.FormerBuckets, func(name string) bool { return !isBucketName(name) }):
		return nil, errors.New("s3: former_buckets: each entry must be a valid bucket name")
	}
	return newStore(c, u, isAmazon(u.Hostname()))
}

func isAmazon(host string) bool {
	host = strings.ToLower(host)
	return strings.HasSuffix(host, ".amazonaws.com") || strings.HasSuffix(host, ".amazonaws.com.cn")
}

// Region returns the region of the server.
func (s *Store) Region() string { return s.config.Region }

// newStore lets the SDK add its checksums only for Amazon, because older servers refuse their form.
func newStore(c Config, u *url.URL, amazon bool) (*Store, error) {
	c.Timeout = cmp.Or(c.Timeout, httpread.DefaultTimeout)
	if c.Region == "" {
		c.Region = regionOf(u.Hostname())
	}
	c.PartSize = cmp.Or(c.PartSize, DefaultPart)
	if c.PartSize < MinPart || c.PartSize > MaxPart {
		return nil, fmt.Errorf("s3: part_size: %s is not between 5 MiB and 1 GiB", c.PartSize)
	}
	s := &Store{config: c, host: locationHost(u), https: u.Scheme == "https", amazon: amazon}
	s.protections = newProtections(amazon, s.https)
	s.equalParts = strings.HasSuffix(strings.ToLower(u.Hostname()), ".r2.cloudflarestorage.com")
	var err error
	if s.virtual, err = parseSwitch(c.URLFormat, amazon, Virtual, Path); err != nil {
		return nil, fmt.Errorf("s3: url_format: %w", err)
	}
	if s.noReplace, err = parseSwitch(c.ConditionalWrites, amazon, On, Off); err != nil {
		return nil, fmt.Errorf("s3: conditional_writes: %w", err)
	}
	guard := httpread.NewGuard(u.Hostname(), c.Bucket+"."+u.Hostname())
	transport := httpread.TransportConfig{CAFile: c.CAFile, Proxy: c.Proxy, Timeout: max(c.Timeout, completeTimeout)}
	t, err := httpread.NewTransport(transport, guard)
	if err != nil {
		return nil, fmt.Errorf("s3: cacert: %w", err)
	}
	httpread.TuneForObjectStore(t)
	s.transport = dial.NewTransport(t)
	s.fallback = backends.NewFallback(c.Timeout, s.transport.CloseIdleConnections)
	s.window = backends.NewPartWindow(int64(c.PartSize), basicParts, s.fallback)
	if c.Limited {
		s.window.KeepNarrow()
	}
	s.uploads = httpread.LearnContinue(s.transport)
	s.config.AccessKey, s.config.SecretKey = "", "" // SetKeys stores the current credentials
	return s, s.SetKeys(c.AccessKey, c.SecretKey)
}

// SetKeys replaces the credentials, also those of running uploads and downloads.
func (s *Store) SetKeys(access, secret secret.Text) error {
	if access == "" || secret == "" {
		return errors.New("s3: access_key and secret_key must be set")
	}
	a, k := access.Reveal(), secret.Reveal()
	s.keys.Store(&keyPair{access: a, secret: k, client: s.newClient(a, k)})
	return nil
}

// client returns a client with the current credentials of the store.
func (s *Store) client() *s3.Client { return s.keys.Load().client }

// parseSwitch reports whether the value is yes. For Auto it returns the given default.
func parseSwitch(value string, auto bool, yes, no string) (bool, error) {
	switch value {
	case Auto, "":
		return auto, nil
	case yes, no:
		return value == yes, nil
	}
	return false, fmt.Errorf("%q is not one of %s, %s, %s", value, Auto, yes, no)
}

// Caps returns the abilities of the store.
func (s *Store) Caps() backends.Caps {
	return backends.Caps{
		Ranged: true, UnknownSize: true, Validators: true, Pending: true,
		NoReplace: s.noReplace, PartSize: int64(s.config.PartSize),
	}
}

// Stat sends a HEAD request for the object.
func (s *Store) Stat(ctx context.Context, at backends.Locator) (backends.Info, error) {
	o, err := s.resolveLocation(at)
	if err != nil {
		return backends.Info{}, err
	}
	return s.statObject(ctx, o)
}

func (s *Store) statObject(ctx context.Context, o objectRef) (backends.Info, error) {
	head, err := s.headObject(ctx, o)
	if errors.Is(err, backends.ErrNotFound) {
		err = s.checkBucket(ctx, o, err)
	}
	if err != nil {
		return backends.Info{}, err
	}
	if head.ContentLength == nil {
		return backends.Info{}, fmt.Errorf("s3: %w: the response contains no object size", backends.ErrUnavailable)
	}
	return backends.Info{Size: *head.ContentLength, Validator: versionOf(*head.ContentLength, head.ETag, head.VersionId)}, nil
}

func (s *Store) headObject(ctx context.Context, o objectRef) (*s3.HeadObjectOutput, error) {
	out, err := s.callAPI(ctx, s.config.Timeout, o.client.HeadObject, &s3.HeadObjectInput{Bucket: &o.bucket, Key: &o.key})
	isBusy := errors.Is(err, errStatus503)
	if !isBusy && !isDenied(err) && !errors.As(err, new(otherStatusError)) {
		return out, err
	}
	// Only the response to a GET has a body with the reason, such as SlowDown, a wrong region or a wrong clock.
	in := &s3.GetObjectInput{Bucket: &o.bucket, Key: &o.key, Range: new("bytes=0-0")}
	got, reason := s.callAPI(ctx, s.config.Timeout, o.client.GetObject, in)
	if reason == nil {
		_ = got.Body.Close()
		if span, bad := httpread.ParseContentRange(aws.ToString(got.ContentRange)); bad == nil && span.Size > 0 {
			return &s3.HeadObjectOutput{
				ContentLength: &span.Size, ETag: got.ETag, VersionId: got.VersionId, Metadata: got.Metadata,
			}, nil
		}
	}
	isAnswer := errors.Is(reason, backends.ErrSlowDown) || errors.Is(reason, backends.ErrNotFound)
	if namesRefusal(reason) && !isBusy || errors.Is(reason, errRegion) || isBusy && isAnswer {
		return nil, reason
	}
	return nil, err
}

// checkBucket distinguishes a missing bucket from a missing object, which a HEAD response does not.
func (s *Store) checkBucket(ctx context.Context, o objectRef, notFound error) error {
	_, err := s.callAPI(ctx, s.config.Timeout, o.client.HeadBucket, &s3.HeadBucketInput{Bucket: &o.bucket})
	if errors.Is(err, backends.ErrNotFound) {
		return errNoBucket
	}
	if errors.Is(err, backends.ErrUnavailable) || err != nil && ctx.Err() != nil {
		return err
	}
	return notFound
}

// Delete first checks that the object exists, because S3 does not.
func (s *Store) Delete(ctx context.Context, at backends.Locator) error {
	o, err := s.resolveLocation(at)
	if err != nil {
		return err
	}
	if _, err := s.statObject(ctx, o); err != nil {
		return err
	}
	in := &s3.DeleteObjectInput{Bucket: &o.bucket, Key: &o.key}
	out, err := s.callAPI(ctx, s.config.Timeout, o.client.DeleteObject, in)
	if err == nil && o.bucket == s.config.Bucket {
		s.marksDeletions.Store(aws.ToBool(out.DeleteMarker))
	}
	return err
}

// Close closes idle connections.
func (s *Store) Close() error {
	s.transport.CloseIdleConnections()
	return nil
}

// Fallback is for backends.FallbackOf.
func (s *Store) Fallback() *backends.Fallback { return s.fallback }
