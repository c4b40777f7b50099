package remote

import (
	"cmp"
	"context"
	"encoding/json/v2"
	"errors"
	"hash"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"glimpse/backends/httpread"
	"glimpse/proxy/access/identity"
	"glimpse/proxy/images/hashing"
	"glimpse/proxy/images/importing/fetch"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// requestTimeout limits the requests to the catalog and for the record of the image.
const requestTimeout = 30 * time.Second

// Source reads images of other regions. Several goroutines may use it.
type Source struct {
	HTTP    *http.Client // for records; must limit the responses and follow no redirects
	Data    *fetch.Client
	Catalog identity.Catalog
	// Prefixes selects the properties that are copied.
	Prefixes []string
}

// Image is an image of another region.
type Image struct {
	Body            io.ReadCloser
	Size            int64
	DiskFormat      string
	ContainerFormat string
	Properties      map[string]string
}

// record contains the fields of an image in the Image API.
type record struct {
	Status          string  `json:"status"`
	Size            *int64  `json:"size"`
	DiskFormat      string  `json:"disk_format"`
	ContainerFormat string  `json:"container_format"`
	Checksum        *string `json:"checksum"`
	HashAlgo        *string `json:"os_hash_algo"`
	HashValue       *string `json:"os_hash_value"`
}

// Open starts the download of an image, whose body the caller closes. iface is the endpoint's interface; "": public.
func (s *Source) Open(ctx context.Context, token secret.Text, region, iface, id string) (Image, error) {
	if token == "" {
		return Image{}, image.Errorf(image.Unauthenticated, "The import from another region needs the token of a user.")
	}
	base, err := s.findEndpoint(ctx, token, region, iface)
	if err != nil {
		return Image{}, err
	}
	at := base + "/v2/images/" + url.PathEscape(id)
	r, properties, err := s.readRecord(ctx, token, at)
	if err != nil {
		return Image{}, err
	}
	body, size, err := s.Data.Open(ctx, at+"/file", http.Header{"X-Auth-Token": {token.Reveal()}})
	if err != nil {
		return Image{}, err
	}
	if size >= 0 && size != *r.Size {
		body.Close()
		return Image{}, errWrongSize
	}
	return Image{Body: verify(body, r), Size: *r.Size, DiskFormat: r.DiskFormat, ContainerFormat: r.ContainerFormat, Properties: properties}, nil
}

// findEndpoint returns the URL of the Image API without the version.
func (s *Source) findEndpoint(ctx context.Context, token secret.Text, region, iface string) (string, error) {
	iface = cmp.Or(iface, "public")
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	at, err := s.Catalog.Endpoint(ctx, token, "image", iface, region)
	if errors.Is(err, identity.ErrNoEndpoint) {
		return "", image.Wrap(image.Invalid, err, "Keystone's catalog has no Image service with this region and interface.")
	}
	if err != nil {
		return "", image.Wrap(image.Unavailable, err, "Keystone's catalog can't be read. Try again later.")
	}
	return strings.TrimSuffix(strings.TrimRight(at, "/"), "/v2"), nil
}

// readRecord reads the record of an active image and its properties with a configured prefix.
func (s *Source) readRecord(ctx context.Context, token secret.Text, at string) (r record, properties map[string]string, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, at, nil)
	if err != nil {
		return r, nil, errors.New("the endpoint in Keystone's catalog is not a valid URL")
	}
	req.Header.Set("X-Auth-Token", token.Reveal())
	resp, err := s.HTTP.Do(req)
	if refused := fetch.CertificateError(err); refused != nil {
		return r, nil, refused
	}
	if err != nil {
		return r, nil, image.Wrap(image.Unavailable, httpread.RemoveURL(err), "The Image service of the other region can't be reached. Try again later.")
	}
	defer resp.Body.Close()
	switch {
	case resp.StatusCode == http.StatusNotFound:
		return r, nil, image.Errorf(image.Invalid, "The other region has no such image, or you can't see it.")
	case resp.StatusCode != http.StatusOK:
		return r, nil, image.Errorf(image.Unavailable, "The Image service of the other region answered %d.", resp.StatusCode)
	}
	text, err := io.ReadAll(resp.Body)
	var all map[string]any
	if err == nil {
		err = errors.Join(json.Unmarshal(text, &r), json.Unmarshal(text, &all))
	}
	switch {
	case err != nil:
		return r, nil, image.Wrap(image.Unavailable, err, "The answer of the other region's Image service is not valid.")
	case r.Status != string(image.Active):
		return r, nil, image.Errorf(image.Invalid, "The image in the other region has the status %.20s. It must be active.", r.Status)
	case r.Size == nil:
		return r, nil, image.Errorf(image.Invalid, "The image in the other region has no size.")
	}
	return r, s.selectProperties(all), nil
}

func (s *Source) selectProperties(all map[string]any) map[string]string {
	selected := map[string]string{}
	for name, v := range all {
		value, isText := v.(string)
		if !isText || image.IsAttribute(name) || strings.HasPrefix(name, "os_glance_") || name == image.ExpectedHashProperty {
			continue
		}
		if slices.ContainsFunc(s.Prefixes, func(p string) bool { return strings.HasPrefix(name, p) }) {
			selected[name] = value
		}
	}
	return selected
}

var (
	errWrongSize = image.Errorf(image.Invalid, "The data in the other region does not have the size of the image's record. Import the image again, or ask the operator of that region.")
	errWrongHash = image.Errorf(image.Invalid, "The data in the other region does not match the hash of the image. Import the image again, or ask the operator of that region.")
)

// verifiedBody compares the data with the size and the hash of its record.
type verifiedBody struct {
	io.ReadCloser
	remaining int64
	hash      hash.Hash // nil: the record has no known hash
	expected  string    // hexadecimal
}

func verify(body io.ReadCloser, r record) *verifiedBody {
	v := &verifiedBody{ReadCloser: body, remaining: *r.Size}
	if r.HashAlgo != nil && r.HashValue != nil {
		v.hash, v.expected = hashing.NewHash(*r.HashAlgo), *r.HashValue
	}
	if v.hash == nil && r.Checksum != nil {
		v.hash, v.expected = hashing.NewHash("md5"), *r.Checksum
	}
	return v
}

// Read returns io.EOF only after both comparisons.
func (v *verifiedBody) Read(p []byte) (int, error) {
	n, err := v.ReadCloser.Read(p)
	v.remaining -= int64(n)
	if v.hash != nil {
		v.hash.Write(p[:n])
	}
	if v.remaining < 0 || errors.Is(err, io.EOF) && v.remaining != 0 {
		return 0, errWrongSize
	}
	//mutate:false TestWrongDataIsRefused
	if errors.Is(err, io.EOF) && v.hash != nil && !strings.EqualFold(hashing.HexSum(v.hash), v.expected) {
		return 0, errWrongHash
	}
	return n, err
}
