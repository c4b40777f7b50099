package s3

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
)

// regionHeader names the region of the bucket in Amazon's responses. Other servers name it only in the body of an error.
const regionHeader = "X-Amz-Bucket-Region"

var (
	errRegion     = errors.New("s3: the bucket is in another region")
	regionElement = regexp.MustCompile(`<Region>([^<]*)</Region>`)
	regionName    = regexp.MustCompile(`^[A-Za-z0-9._-]{1,64}$`)
)

// amazonRegion matches the usual endpoints, and those for FIPS, for IPv6 and in a VPC.
var amazonRegion = regexp.MustCompile(
	`(?:^|\.)s3(?:-fips)?[-.](?:dualstack\.)?([a-z]+(?:-[a-z]+)+-[0-9]+)(?:\.vpce)?\.amazonaws\.(?:com|com\.cn|eu)\.?$`)

// regionOf returns the region in the name of Amazon's host, and else the default region.
func regionOf(host string) string {
	if m := amazonRegion.FindStringSubmatch(strings.ToLower(host)); m != nil {
		return m[1]
	}
	return "us-east-1"
}

// regionError names the right region if the server has done so.
func regionError(code string, h http.Header) error {
	if region := h.Get(regionHeader); regionName.MatchString(region) {
		return fmt.Errorf("%w (%s): set the key region of the store to %s", errRegion, code, region)
	}
	return fmt.Errorf("%w (%s): check the keys region and endpoint of the store", errRegion, code)
}

// regionTransport puts the region of the bucket into regionHeader of a refusal, unless the store uses this region already.
// The SDK drops the region in the body.
type regionTransport struct {
	http.RoundTripper
	configured string
}

func (t regionTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := t.RoundTripper.RoundTrip(r)
	if err != nil || resp.StatusCode != http.StatusBadRequest && resp.StatusCode != http.StatusMovedPermanently {
		return resp, err
	}
	start, _ := io.ReadAll(io.LimitReader(resp.Body, 4<<10)) // the SDK gets an error again when it reads the rest
	resp.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(start), resp.Body), resp.Body}
	if m := regionElement.FindSubmatch(start); m != nil {
		resp.Header.Set(regionHeader, string(m[1]))
	}
	if resp.Header.Get(regionHeader) == t.configured {
		resp.Header.Del(regionHeader)
	}
	return resp, nil
}
