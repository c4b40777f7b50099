package s3

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"glimpse/backends"
	"glimpse/bench/testkit"
)

// The table shows the position of the bucket in the URL, and the stores with conditional
// writes.
func TestBucketPositionInURL(t *testing.T) {
	var asked string
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked = r.Host + r.URL.Path
		answerObject(200, nil, "Content-Length", "0")(w, r)
	}))
	t.Cleanup(srv.Close)
	for _, c := range []struct {
		endpoint, format, want string
		noReplace              bool
	}{
		{"http://s3.example.org", Auto, "s3.example.org/images/k", false},
		{"http://s3.example.org", Path, "s3.example.org/images/k", false},
		{"http://s3.example.org", Virtual, "images.s3.example.org/k", false},
		{"http://s3.eu-west-1.amazonaws.com", Auto, "images.s3.eu-west-1.amazonaws.com/k", true},
		{"http://s3.eu-west-1.amazonaws.com", Path, "s3.eu-west-1.amazonaws.com/images/k", true},
		{"http://amazonaws.com.example.org", Auto, "amazonaws.com.example.org/images/k", false},
	} {
		k := config(c.endpoint, "AK", "SK")
		k.Bucket, k.URLFormat, k.ConditionalWrites = "images", c.format, Auto
		s := openStore(t, k)
		s.transport.Template.DialContext = func(ctx context.Context, network, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, network, srv.Listener.Addr().String())
		}
		if _, err := s.Stat(t.Context(), s.locator("k")); err != nil {
			t.Error(err)
		}
		if asked != c.want || s.Caps().NoReplace != c.noReplace {
			t.Errorf("%s, %s: asks for %s, %+v", c.endpoint, c.format, asked, s.Caps())
		}
	}
}

func TestRegionIsPartOfAmazonHost(t *testing.T) {
	for host, want := range map[string]string{
		"s3-eu-west-1.amazonaws.com": "eu-west-1", "s3.eu-central-1.amazonaws.com": "eu-central-1", "S3-cn-north-1.amazonaws.com.cn": "cn-north-1",
		"s3.dualstack.us-gov-west-1.amazonaws.com": "us-gov-west-1", "s3.amazonaws.com": "us-east-1", "s3-eu-west-1.example.org": "us-east-1",

		"s3-fips.us-east-2.amazonaws.com":                                  "us-east-2",
		"s3-fips.dualstack.ca-central-1.amazonaws.com":                     "ca-central-1",
		"s3-fips-us-gov-west-1.amazonaws.com":                              "us-gov-west-1",
		"bucket.vpce-1a2b-5e6f.s3.eu-west-1.vpce.amazonaws.com":            "eu-west-1",
		"bucket.vpce-1a2b-5e6f-eu-west-1a.s3.eu-west-1.vpce.amazonaws.com": "eu-west-1",
		"bucket.vpce-1a2b-5e6f.s3-fips.us-west-2.vpce.amazonaws.com":       "us-west-2",
		"bucket.vpce-1a2b-5e6f.s3.cn-north-1.vpce.amazonaws.com.cn":        "cn-north-1",
		"s3.eusc-de-east-1.amazonaws.eu":                                   "eusc-de-east-1",
		"s3.eu-west-1.amazonaws.com.":                                      "eu-west-1",
		"s3-external-1.amazonaws.com":                                      "us-east-1",
		"s3-fips.eu-west-1.amazonaws.com.example.org":                      "us-east-1",
	} {
		k := config("https://"+host, "AK", "SK")
		if got := openStore(t, k).config.Region; got != want {
			t.Errorf("%s: %s", host, got)
		}
		k.Region = "other"
		if got := openStore(t, k).config.Region; got != "other" {
			t.Errorf("%s: the configured region is replaced by %s", host, got)
		}
	}
}

// Cloudflare R2 refuses an object with parts of different sizes.
func TestPartsForR2HaveEqualSizes(t *testing.T) {
	for _, size := range []int64{-1, 1 << 40} {
		w, err := openStore(t, config("https://account.r2.cloudflarestorage.com", "AK", "SK")).Create(t.Context(), "k", size)
		testkit.Must(t, err)
		if p := w.(*writer).plan; p.Size(0) != p.Size(backends.MaxParts-1) || p.Size(0)*backends.MaxParts < size {
			t.Errorf("%d bytes: %+v", size, p)
		}
	}
}
